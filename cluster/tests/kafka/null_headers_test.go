// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"reflect"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"margay.dev/client"
	"margay.dev/cluster/local"
)

func TestNullStaysWithItsHeaderWhenRepublished(t *testing.T) {
	simulate(t, testNullStaysWithItsHeaderWhenRepublished)
}

func testNullStaysWithItsHeaderWhenRepublished(t *testing.T) {
	s, ctx := startNode(t, local.KafkaDev), within(t)
	s.createTopic("in", 1)
	s.createTopic("out", 1)
	a := kgo.RecordHeader{Key: "a", Value: []byte("x")}
	null := kgo.RecordHeader{Key: "b"}
	empty := kgo.RecordHeader{Key: "c", Value: []byte{}}
	original := &kgo.Record{Topic: "in", Value: []byte("v"), Headers: []kgo.RecordHeader{a, null, empty}}
	must(t, s.franz().ProduceSync(ctx, original).FirstErr())

	read := s.stored("in")[0]
	cases := []struct {
		removed string
		want    []kgo.RecordHeader
	}{
		{"none", original.Headers},
		{"a", []kgo.RecordHeader{null, empty}},
		{"b", []kgo.RecordHeader{a, empty}},
	}
	p := s.connect().Publisher("out")
	for _, c := range cases {
		headers := slices.DeleteFunc(slices.Clone(read.Headers), func(h client.Header) bool { return h.Key == c.removed })
		_, err := p.Publish(ctx, client.Record{Value: read.Value, Headers: headers})
		must(t, err)
	}
	for i, got := range s.fetch("out", len(cases)) {
		if !reflect.DeepEqual(got.Headers, cases[i].want) {
			t.Errorf("without the header %s: got %#v, want %#v", cases[i].removed, got.Headers, cases[i].want)
		}
	}
}
