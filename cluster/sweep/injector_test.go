// SPDX-License-Identifier: Apache-2.0

package sweep

import (
	"testing"
	"time"

	"margay.dev/cluster/internal/tap"
	"margay.dev/cluster/sweep/kafkatap"
	"margay.dev/wire/control"
)

func TestFaultNamesAnOperationByItsLogOrItsAlias(t *testing.T) {
	t.Parallel()
	commit := tap.Event{Kind: tap.Commit, Log: "in", Shard: tap.AnyShard, Alias: "out"}
	for log, want := range map[string]bool{"in": true, "out": true, "other": false} {
		f, err := parseFault("crash before commit "+log, []string{"app"})
		if err != nil {
			t.Fatal(err)
		}
		if got := f.names(commit); got != want {
			t.Errorf("%v: got %v, want %v", f, got, want)
		}
	}
}

func TestTrialAllowsForARetryIfItIgnoresEveryLag(t *testing.T) {
	t.Parallel()
	known := newProfile()
	known.readers[tap.Reader{Kind: control.ConsumerKafka, Name: "g"}] = false
	in := newInjector(t.Context(), plan{known: known}, 0, nil)
	defer in.disarm()
	began := time.Now()
	in.endFault()
	if got := in.recovery.Sub(began); got < blindRecovery {
		t.Errorf("the trial may end %v after its fault, want at least %v", got, blindRecovery)
	}
}

func TestEachLossOfAProduceWithoutAcksNamesTheSetting(t *testing.T) {
	t.Parallel()
	for _, a := range []action{crash, refuse} {
		if !protects(tap.Event{Remedy: kafkatap.RemedyAcks}, a) {
			t.Errorf("a %s gives no advice on acks=0", a)
		}
	}
}
