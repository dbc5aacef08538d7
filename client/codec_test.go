// SPDX-License-Identifier: Apache-2.0

package client

import (
	"errors"
	"reflect"
	"testing"
	"time"
)

type fare struct {
	Cents int
	Wait  time.Duration `json:",omitempty"`
}

var errNegativeFare = errors.New("the fare is negative")

func (f fare) Validate() error {
	if f.Cents < 0 {
		return errNegativeFare
	}
	return nil
}

// tip has Validate on its pointer.
type tip fare

func (t *tip) Validate() error { return fare(*t).Validate() }

// plainText is a codec that returns nil for an empty value, as Protocol Buffers may.
type plainText struct{}

func (plainText) Marshal(s string) ([]byte, error) { return append([]byte(nil), s...), nil }

func (plainText) Unmarshal(data []byte, s *string) error {
	*s = string(data)
	return nil
}

func wantDecoded[T any](t *testing.T, c coder[T], data []byte, want T) {
	t.Helper()
	var got T
	if err := c.decode(data, &got); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("decode %q = %#v, %v; want %#v", data, got, err, want)
	}
}

func wantUndecodable[T any](t *testing.T, c coder[T], data []byte) {
	t.Helper()
	var got, zero T
	if err := orNil(c.decode(data, &got)); !errors.Is(err, ErrBadValue) || !errors.Is(err, ErrBadRequest) || !reflect.DeepEqual(got, zero) {
		t.Errorf("decode %q into %T = %#v, %v; want zero and ErrBadValue", data, zero, got, err)
	}
}

func wantEncoded[T any](t *testing.T, c coder[T], v T, want string) {
	t.Helper()
	if got, err := c.encode(&v); err != nil || got == nil || string(got) != want {
		t.Errorf("encode %#v = %#v, %v; want %q", v, got, err, want)
	}
}

func TestBadValuesDoNotDecode(t *testing.T) {
	for _, data := range []string{``, `{`, `7`, `{"cents": 1, "wait": "x"}`, `{"cents": -1}`, `{} {}`} {
		wantUndecodable(t, coder[fare]{}, []byte(data))
		wantUndecodable(t, coder[*fare]{}, []byte(data))
		wantUndecodable(t, coder[tip]{}, []byte(data))
		wantUndecodable(t, coder[*tip]{}, []byte(data))
	}
}

func TestOnlyPointersAcceptNullAndTombstones(t *testing.T) {
	for _, data := range [][]byte{nil, []byte("null"), []byte(" null\n")} {
		wantUndecodable(t, coder[fare]{}, data)
		wantUndecodable(t, coder[[]int]{}, data)
		wantUndecodable(t, coder[any]{}, data)
		wantDecoded(t, coder[*fare]{}, data, nil)
	}
}

func TestTypesCanEvolve(t *testing.T) {
	wantDecoded(t, coder[fare]{}, []byte(`{}`), fare{})
	wantDecoded(t, coder[fare]{}, []byte(`{"cents": 3, "wait": 5, "later": true}`), fare{3, 5})
}

func TestDecodeReplacesTheOldValue(t *testing.T) {
	got := fare{1, 2}
	if err := (coder[fare]{}).decode([]byte(`{"cents": 3}`), &got); err != nil || got != (fare{Cents: 3}) {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestEncodeWritesOnlyWhatDecodes(t *testing.T) {
	wantEncoded(t, coder[[]int]{}, nil, `[]`)
	wantEncoded(t, coder[map[string]int]{}, nil, `{}`)
	wantEncoded(t, coder[[]byte]{}, nil, `""`)
	wantEncoded(t, coder[*fare]{}, nil, `null`)
	for _, v := range []any{nil, make(chan int), fare{Cents: -1}, &tip{Cents: -1}, (*fare)(nil)} {
		if data, err := (coder[any]{}).encode(&v); !errors.Is(orNil(err), ErrBadValue) {
			t.Errorf("encode %#v = %q, %v; want ErrBadValue", v, data, err)
		}
	}
}

func TestBadValueWrapsItsCause(t *testing.T) {
	if _, err := (coder[fare]{}).encode(&fare{Cents: -1}); !errors.Is(orNil(err), errNegativeFare) {
		t.Errorf("got %v, want the error of Validate", err)
	}
}

func TestCustomCodecKeepsEmptyValuesApartFromTombstones(t *testing.T) {
	c := newCoder([]Codec[string]{plainText{}})
	wantEncoded(t, c, "", "")
	wantDecoded(t, c, []byte{}, "")
	wantDecoded(t, c, []byte("null"), "null")
	wantUndecodable(t, c, nil)
}

func BenchmarkCoder(b *testing.B) {
	var c coder[fare]
	v := fare{1250, time.Minute}
	b.ReportAllocs()
	for b.Loop() {
		data, _ := c.encode(&v)
		if err := c.decode(data, &v); err != nil {
			b.Fatal(err)
		}
	}
}
