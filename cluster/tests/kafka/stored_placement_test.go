// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"archive/zip"
	"os"
	"testing"

	"margay.dev/client"
	"margay.dev/cluster/local"
	"margay.dev/node"
	"margay.dev/wire/control"
)

// This file tests the readers of misplaced keys that were stored below format version 4, where a record
// does not state its origin.

// startOnFormat3 runs a node on a directory that release 0.13 has written with max_format 3. Each of its
// streams has the records of [server.misplaceNatively]:
//
//   - "orders" has nothing else.
//   - "guessed" was then set to scattered, as release 0.8 did by a guess.
//   - In "by-kafka", a Kafka producer has then given "k" the value "kafka" in another shard than its home.
//
// Its certificates are not valid in virtual time.
func startOnFormat3(t *testing.T, log *logBuffer) *server {
	t.Helper()
	archive, err := zip.OpenReader("testdata/placement-format3.zip")
	must(t, err)
	defer archive.Close()
	return startNode(t, local.KafkaDev, log.capture, func(c *node.Config) { must(t, os.CopyFS(c.Dir, archive)) })
}

func TestOperatorDecidesAboutKeysOfUnknownOrigin(t *testing.T) {
	t.Parallel()
	var log logBuffer
	s := startOnFormat3(t, &log)
	cache := s.connect().Cache("orders")
	expectGet(t, cache, "stray")
	_, _, err := cache.Add(within(t), "counter", 1)
	must(t, err)
	if !log.contains("margay key-placement set default/default/orders scattered") {
		t.Error("the log does not ask the operator")
	}
	found, err := s.control.KeyPlacement(within(t), "default", "default", "orders")
	if want := (control.KeyPlacement{Keys: control.KeysHome, Unexplained: 4}); found != want || err != nil {
		t.Errorf("placement %+v, %v; want %+v", found, err, want)
	}
}

func TestStoredScatterIsUndoneUnlessAKafkaProducerCausedIt(t *testing.T) {
	t.Parallel()
	s := startOnFormat3(t, &logBuffer{})
	s.expectUndoRefused("by-kafka")

	cache := s.connect().Cache("guessed")
	expectGet(t, cache, "stray")
	_, _, err := cache.Add(within(t), "counter", 1)
	expectScattered(t, "increment", err)
	must(t, s.setKeys("guessed", control.KeysHome))
	expectGet(t, cache, "stray")

	watch, err := cache.Watch(within(t), client.Key("k"))
	must(t, err)
	defer watch.Close()
	expectHome(t, cache)
	for _, err := range watch.Changes(within(t)) {
		must(t, err)
		break
	}
	s.node.Restart()
	expectHome(t, cache)

	s.writer("guessed")(awayFromHome("k"), "k", "kafka")
	expectGet(t, cache, "kafka")
}
