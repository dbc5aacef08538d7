// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"math"
	"reflect"
	"testing"

	"margay.dev/wire/batch"
)

// This file tests the readers of stored bytes. It spells out the old forms.

func TestEntriesOfOlderFormatsAreRead(t *testing.T) {
	const forever = math.MaxInt64 / 2
	start := batch.LogStart{Sequence: 3, Offset: 40}
	for name, c := range map[string]struct{ stored, want []batch.Entry }{
		"placement": {
			stored: []batch.Entry{batch.Producer{
				ID: 0xffffffff_6b657973, LastSequence: 2, LastAppend: forever, Window: []batch.Stored{{Sequence: 2, AppendTime: forever}},
			}},
			want: []batch.Entry{batch.Placement{Level: 2}},
		},
		"Kafka producer": {
			stored: []batch.Entry{batch.Producer{ID: 7, LastSequence: 9, Generation: 4}},
			want:   []batch.Entry{batch.KafkaProducer{ID: 7, Family: 9, Epoch: 4}},
		},
		"horizon": {
			stored: []batch.Entry{batch.LogStart{Offset: 10}, batch.LogStart{Offset: 20}, batch.LogStart{Offset: 5000}, start},
			want:   []batch.Entry{batch.Horizon{Offset: 10, Passes: []batch.Pass{{Offset: 20, Time: 5000}}}, start},
		},
		"verdict": {
			stored: []batch.Entry{batch.Cursor{Name: "?", Removed: true, Epoch: 3, Updated: 5000, Offset: 0x0201, Generation: 0x0403}},
			want:   []batch.Entry{batch.Verdict{Request: [12]byte{0: 1, 1: 2, 8: 3, 9: 4}, Outcome: 3, At: 5000}},
		},
	} {
		got, err := readEntries(batch.BuildControl(c.stored...))
		if err != nil || !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: got %+v, %v; want %+v", name, got, err, c.want)
		}
		if repaired := disguised(c.want); !reflect.DeepEqual(repaired, c.stored) {
			t.Errorf("%s: a repair writes %+v, want %+v", name, repaired, c.stored)
		}
	}
}

func TestRepairKeepsWhatNoDisguiseHolds(t *testing.T) {
	entries := []batch.Entry{batch.Placement{Level: 2, Declared: true}, batch.Horizon{Offset: 10, Trimmed: 10}}
	if got := disguised(entries); !reflect.DeepEqual(got, entries) {
		t.Errorf("a repair writes %+v, want %+v", got, entries)
	}
}
