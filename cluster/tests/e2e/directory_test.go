// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"margay.dev/cluster/process"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// refused is the exit code of a node that does not start and has changed nothing.
const refused = 4

// wantRefusal starts a node that must refuse to run. It checks the exit code, the words in the
// error, and that nothing was written.
func wantRefusal(t *testing.T, p *process.Process, words ...string) {
	t.Helper()
	before := treeSum(t, p.Data())
	p.Spawn()
	exit := p.Wait()
	select {
	case <-p.Ready():
		t.Error("the node reported ready, want it to refuse to start")
	default:
	}
	if exit.Code != refused {
		t.Errorf("%v, want exit code %d", exit, refused)
	}
	for _, word := range words {
		if !strings.Contains(exit.Stderr, word) {
			t.Errorf("the error does not name %q:\n%s", word, exit.Stderr)
		}
	}
	if after := treeSum(t, p.Data()); after != before {
		t.Errorf("the directory was changed; before:\n%s\nafter:\n%s", before, after)
	}
}

// A second node on a directory is refused with the holder's name. The first is unaffected, and a
// killed holder needs no cleanup (S1).
func TestDirectoryHasOneNode(t *testing.T) {
	t.Parallel()
	first := process.Start(t, process.Config{})
	create(t, first, control.StreamSpec{Name: "one"})
	pub := first.Connect().Publisher("one")
	publish(t, pub, "k", "before")
	second := process.New(t, process.Config{Data: first.Data()})
	first.Freeze() // a running node writes in the background, which would be blamed on the second
	wantRefusal(t, second, first.Data(), strconv.Itoa(first.PID()))
	first.Resume()
	if ack := publish(t, pub, "k", "after"); ack.Offset != 1 {
		t.Errorf("the first node's next record is at offset %d, want 1", ack.Offset)
	}
	first.Kill()
	second.Start()
	if got := values(readAll(t, second.Connect(), "one")); strings.Join(got, " ") != "before after" {
		t.Errorf("the second node serves %q", got)
	}
}

// Of two nodes that start simultaneously, exactly one runs, on both an existing and a new
// directory.
func TestRaceForADirectoryHasOneWinner(t *testing.T) {
	t.Parallel()
	rounds := 4
	if !testing.Short() {
		rounds = 20
	}
	data := filepath.Join(t.TempDir(), "data")
	a := process.New(t, process.Config{Data: data})
	b := process.New(t, process.Config{Data: data})
	for round := range rounds {
		if round%2 == 0 { // a new directory every other round
			if err := os.RemoveAll(data); err != nil {
				t.Fatal(err)
			}
		}
		a.Spawn()
		b.Spawn()
		winner, loser := a, b
		await.True(t, "one of two nodes to lose the race", func() bool {
			select {
			case <-a.Exited():
				winner, loser = b, a
				return true
			case <-b.Exited():
				return true
			default:
				return false
			}
		})
		exit := loser.Wait()
		if exit.Code != refused || !strings.Contains(exit.Stderr, data) {
			t.Errorf("round %d: the loser exited with %v, want a refusal naming the directory:\n%s", round, exit, exit.Stderr)
		}
		await.True(t, "the winner of the race to be ready", func() bool {
			select {
			case <-winner.Ready():
				return true
			case <-winner.Exited():
				t.Fatalf("round %d: both nodes exited; the winner's stderr:\n%s\nthe loser's:\n%s", round, winner.Wait().Stderr, exit.Stderr)
			default:
			}
			return false
		})
		winner.Kill()
	}
}

// A directory whose identity file is missing or foreign is not served.
func TestDirectoryWithoutItsIdentityIsRefused(t *testing.T) {
	t.Parallel()
	p := process.Start(t, process.Config{})
	create(t, p, control.StreamSpec{Name: "mine"})
	publish(t, p.Connect().Publisher("mine"), "k", "v")
	p.Kill()
	identity := filepath.Join(p.Data(), "identity.json")
	own, err := os.ReadFile(identity)
	if err != nil {
		t.Fatal(err)
	}
	t.Run("missing", func(t *testing.T) {
		if err := os.Remove(identity); err != nil {
			t.Fatal(err)
		}
		wantRefusal(t, p, p.Data(), "identity")
	})
	t.Run("another node's identity", func(t *testing.T) {
		other := process.Start(t, process.Config{})
		other.Kill()
		foreign, err := os.ReadFile(filepath.Join(other.Data(), "identity.json"))
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(identity, foreign, 0o600); err != nil {
			t.Fatal(err)
		}
		wantRefusal(t, p, clusterOf(t, own), clusterOf(t, foreign))
	})
	t.Run("identity restored", func(t *testing.T) {
		if err := os.WriteFile(identity, own, 0o600); err != nil {
			t.Fatal(err)
		}
		p.Start()
		if got := values(readAll(t, p.Connect(), "mine")); len(got) != 1 {
			t.Errorf("read %q, want one record", got)
		}
	})
}

func clusterOf(t *testing.T, identity []byte) string {
	t.Helper()
	var id struct{ Cluster string }
	if err := json.Unmarshal(identity, &id); err != nil || id.Cluster == "" {
		t.Fatalf("identity %s: %v", identity, err)
	}
	return id.Cluster
}
