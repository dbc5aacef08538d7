// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/client"
)

func TestSeveralKeysGetWhatEachWouldAlone(t *testing.T) {
	simulate(t, testSeveralKeysGetWhatEachWouldAlone)
}

func testSeveralKeysGetWhatEachWouldAlone(t *testing.T) {
	f := start(t, Config{})
	keys := []string{"text", "a,b", "%ff%26", "empty", "largest", "text"}
	for i, value := range []string{"é<\n", "\xff\x00", "v", "", strings.Repeat("x", maxManyValue)} {
		f.want(204, "PUT /caches/c/key?ttl=1h&key="+keys[i], value)
	}
	f.want(204, "PUT /caches/c/key?key=large", strings.Repeat("x", maxManyValue+1))
	items := parse[valueList](f.want(200, "GET /caches/c/values?key=large&key=none&key="+strings.Join(keys, "&key="), "").body).Items
	if len(items) != 2+len(keys) || items[0] != (valueResult{State: valueSkipped}) || items[1] != (valueResult{State: valueMissing}) {
		t.Fatalf("got %+v, want a skipped key, a missing key, and %d others", items, len(keys))
	}
	for i, got := range items[2:] {
		alone := f.want(200, "GET /caches/c/key?key="+keys[i], "")
		value, encoding := encode([]byte(alone.body))
		if got.State != valueFound || *got.Value != value || got.Encoding != encoding ||
			strconv.FormatUint(got.Version, 10) != alone.header.Get("Margay-Version") ||
			got.Expires.Format(time.RFC3339Nano) != alone.header.Get("Margay-Expires") {
			t.Errorf("%s: got %+v, want %.40q with %v", keys[i], got, value, alone.header)
		}
	}
}

func TestSeveralKeysFailOnlyIfAllDo(t *testing.T) { simulate(t, testSeveralKeysFailOnlyIfAllDo) }

func testSeveralKeysFailOnlyIfAllDo(t *testing.T) {
	f := start(t, Config{})
	f.want(204, "PUT /caches/c/keys/k", "v")
	items := parse[valueList](f.want(200, "GET /caches/c/values?key=k&key=", "").body).Items
	if items[0].State != valueFound || items[1].State != valueSkipped {
		t.Errorf("got %+v, want only the empty key to be skipped", items)
	}
	f.key("writer", "write:*").want(403, "GET /caches/c/values?key=k&key=none", "")
	f.want(404, "GET /caches/misspelt/values?key=k&key=none", "")
	f.want(422, "GET /caches/c/values", "")
	f.want(400, "GET /caches/c/values?key=", "")
	f.want(400, "GET /caches/c/values?key=&key=", "")
	f.want(200, "GET /caches/c/values?key=k"+strings.Repeat("&key=k", maxManyKeys-1), "")
	f.want(400, "GET /caches/c/values?key=k"+strings.Repeat("&key=k", maxManyKeys), "")
}

func TestStalledKeyDoesNotHoldUpTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		refusal := errors.New("refused")
		get := func(ctx context.Context, key string, _ ...client.GetOption) (client.Entry, error) {
			switch key {
			case "stalled":
				<-ctx.Done()
				return client.Entry{}, ctx.Err()
			case "refused":
				return client.Entry{}, refusal
			}
			time.Sleep(time.Second) // a distant broker
			return client.Entry{}, ctx.Err()
		}
		began := time.Now()
		items := must(getEach(t.Context(), []string{"stalled", "healthy"}, get))
		if took := time.Since(began); items[0].State != valueSkipped || items[1].State != valueFound || took != time.Second+manyLinger {
			t.Errorf("got %+v after %v", items, took)
		}
		if _, err := getEach(t.Context(), []string{"stalled", "refused"}, get); !errors.Is(err, refusal) {
			t.Errorf("got %v, want the refusal", err)
		}
	})
}

func TestLargeValuesEndTheOtherGets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		get := func(ctx context.Context, key string, _ ...client.GetOption) (client.Entry, error) {
			if key == "large" {
				return client.Entry{Value: make([]byte, maxManyValue+1)}, nil
			}
			<-ctx.Done()
			return client.Entry{}, ctx.Err()
		}
		began := time.Now()
		items := must(getEach(t.Context(), append(slices.Repeat([]string{"large"}, maxManyLarge), "later"), get))
		if took := time.Since(began); items[maxManyLarge].State != valueSkipped || took != 0 {
			t.Errorf("got %+v after %v", items, took)
		}
	})
}
