// SPDX-License-Identifier: Apache-2.0

package peer

import (
	"encoding/json"
	"fmt"

	"margay.dev/broker/replica"
	"margay.dev/wire"
)

// electionFrame is a message whose fixed part is followed by a [replica.Election] in JSON.
type electionFrame struct {
	*frame
	election []byte
}

func (f electionFrame) Size() int { return fixedSize + len(f.election) }

func (f electionFrame) Append(dst []byte) []byte { return append(f.frame.Append(dst), f.election...) }

// frameOf returns the encoding of m.
func frameOf(m *replica.Message) wire.Frame {
	if m.Election == nil {
		return (*frame)(m)
	}
	election, err := json.Marshal(m.Election)
	if err != nil {
		panic(err) // strings and integers always encode
	}
	return electionFrame{(*frame)(m), election}
}

// mayElect reports whether messages of a kind may carry a [replica.Election].
func mayElect(k replica.Kind) bool {
	return k == replica.Release || replica.Poll <= k && k <= replica.Stored && k != replica.Resign
}

func (f *frame) parseElection(data []byte) error {
	if len(data) == 0 && f.Kind == replica.Release {
		return nil
	}
	f.Election = new(replica.Election)
	if err := json.Unmarshal(data, f.Election); err != nil {
		return fmt.Errorf("frame of type %d from another broker: %w", f.Type(), err)
	}
	if a := f.Election.Assignment; a.Elects() && (a.Ref() != f.Shard || len(a.Expand().Replication.Members) == 0) {
		return fmt.Errorf("frame of type %d from another broker has an invalid assignment", f.Type())
	}
	return nil
}
