// SPDX-License-Identifier: Apache-2.0

package process

import (
	"encoding/hex"
	"reflect"
	"strings"
	"testing"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
)

// checkpointVector is the example of docs/formats/checkpoint.md.
const checkpointVector = "0100" + "01000000000000000000000000000000" + "ac02" + "07" + "01" +
	"02000000000000000000000000000000" + "05742f6e2f71" + "03" + "85808010" + "89808008" + "02" +
	"00" + "0276" + "026b" + "00" + "00" + "04" + "01" + "0168" + "00" +
	"01" + "05" + "026e" + "00" + "8094ebdc03" + "00" + "00"

func vectorCheckpoint() Checkpoint {
	to := Destination{Log: batch.LogID{2}, Name: "t/n/q", Shard: 3}
	return Checkpoint{Input: batch.LogID{1}, Position: Position{300, 7}, Outputs: []Output{{
		To: to, Sequence: 2<<24 | 5, Previous: 1<<24 | 9, Effects: []Effect{
			{To: to, Key: []byte("k"), Value: []byte("v"), Priority: 4, Headers: []batch.Header{{Key: "h"}}},
			{To: to, Key: []byte("n"), Op: wire.OpAdd, Delta: -3, TTL: time.Second},
		},
	}}}
}

func TestCheckpointVector(t *testing.T) {
	want := vectorCheckpoint()
	encoded := want.Encode()
	if got := hex.EncodeToString(encoded); got != checkpointVector {
		t.Errorf("got %s, want %s", got, checkpointVector)
	}
	if got, err := DecodeCheckpoint(encoded); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestDamagedCheckpointIsRefused(t *testing.T) {
	refused := []string{
		checkpointVector + "00", "02" + checkpointVector[2:], "0102" + checkpointVector[4:],
		strings.Replace(checkpointVector, "0105026e", "0305026e", 1), // an unknown kind of effect
		checkpointVector[:42] + "ffffffff0f",                         // a count without elements
	}
	for n := 0; n < len(checkpointVector); n += 2 {
		refused = append(refused, checkpointVector[:n])
	}
	for _, text := range refused {
		b, _ := hex.DecodeString(text)
		if _, err := DecodeCheckpoint(b); err == nil {
			t.Errorf("%s was accepted", text)
		}
	}
}

func FuzzDecodeCheckpoint(f *testing.F) {
	seed, _ := hex.DecodeString(checkpointVector)
	f.Add(seed)
	f.Add((&Checkpoint{Resetting: true}).Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		c, err := DecodeCheckpoint(b)
		if err != nil {
			return
		}
		elements := len(c.Outputs)
		for _, out := range c.Outputs {
			elements += len(out.Effects)
		}
		if elements > len(b)/7 {
			t.Errorf("%d bytes have allocated %d elements", len(b), elements)
		}
		if again, err := DecodeCheckpoint(c.Encode()); err != nil || !reflect.DeepEqual(again, c) {
			t.Errorf("got %+v, %v, want %+v", again, err, c)
		}
	})
}
