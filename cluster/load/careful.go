// SPDX-License-Identifier: Apache-2.0

package load

import (
	"errors"
	"flag"
	"fmt"
	"time"
)

// DedupWindow is how long a system remembers the ids of [Spec.Dedup]. It is short, so that no limit on
// their number sets the rate.
const DedupWindow = 2 * time.Second

// DedupID returns the id of a client's n-th message. It is as long as a UUID.
func DedupID(client, n int) string { return fmt.Sprintf("%08x-%027x", client, n) }

// Condition selects whether the conditional puts of [Put] succeed.
type Condition string

// Each client creates a key of its own. It then expects either the key's last version, or that it is absent.
const (
	ConditionHolds Condition = "holds"
	ConditionFails Condition = "fails"
)

// Update puts a value if the key has the version, or is absent for version 0. It returns the new version,
// or 0 if the condition has failed.
type Update func(key string, value []byte, version uint64) (uint64, error)

// Updater returns a client's call for [NewCalls], which ignores the key that it is given. A call fails
// unless its condition has the intended result.
func (c Condition) Updater(client, keySize int, update Update) func(_ string, value []byte) error {
	key, version := Key(client, keySize), uint64(0)
	return func(_ string, value []byte) error {
		if c == ConditionFails && version != 0 {
			next, err := update(key, value, 0)
			if next != 0 {
				return fmt.Errorf("put %s: it was stored although the key exists", key)
			}
			return err
		}
		next, err := update(key, value, version)
		if err == nil && next == 0 {
			return fmt.Errorf("put %s: it has lost version %d, although no other client writes it", key, version)
		}
		version = next
		return err
	}
}

func (s *Spec) carefulFlags(fs *flag.FlagSet) {
	if s.Workload == "" || s.Workload == Pub {
		fs.BoolVar(&s.Dedup, "dedup", false, fmt.Sprintf("give each message a dedup id; a stream created for the run remembers them for %v", DedupWindow))
	}
	if s.Workload == "" || s.Workload == Put {
		fs.StringVar((*string)(&s.Condition), "condition", "", "put with a condition that holds or fails; each client has one key, and shares --connections")
	}
}

func (s *Spec) validateCareful() error {
	switch {
	case s.Dedup && (s.Workload != Pub || s.Keys > 0):
		return errors.New("--dedup applies only to pub without --keys")
	case s.Condition == "":
		return nil
	case s.Condition != ConditionHolds && s.Condition != ConditionFails:
		return fmt.Errorf("--condition %q: want holds or fails", s.Condition)
	case s.Workload != Put || s.InFlight != 1 || s.Watchers > 0:
		return errors.New("--condition applies only to put with --in-flight 1 and without --watchers")
	}
	return nil
}
