// SPDX-License-Identifier: Apache-2.0

package groupshards

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/router"
	"margay.dev/wire/code"
)

type routes struct {
	catalog.Source
	table *router.Table
}

func (r routes) Routes() *router.Table { return r.table }

func TestFailedCreationOfTheCacheIsNotRepeatedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		attempts := 0
		g := New(Config{
			Catalog: catalog.New(brokerapi.Node{ID: "b1", KafkaAddress: "b1:9092"}, routes{table: router.NewTable("b1")}),
			Report:  func(string, ...any) {},
			CreateCache: func(context.Context) error {
				attempts++
				return code.New(code.Unavailable, "the control plane is down")
			},
		})
		for i, want := range []int{1, 1, 2} {
			if err := g.Create(t.Context()); err == nil || attempts != want {
				t.Errorf("request %d: got %v after %d attempts, want an error after %d", i+1, err, attempts, want)
			}
			time.Sleep(CreateRetry / 2)
		}
		if _, got := g.Led(t.Context(), 0); got != errcode.NotCoordinator {
			t.Errorf("a shard of a cache that does not exist: got code %d", got)
		}
	})
}
