// SPDX-License-Identifier: Apache-2.0

// Command election shows leader election with a fencing token. The first leader stalls, a second
// takes over, and the first one's late write is rejected. It needs `margay serve` and a cache named
// locks.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"margay.dev/client"
)

// term is the length of the leader's lease.
const term = 2 * time.Second

func main() {
	if err := run(context.Background(), log.New(os.Stdout, "", 0)); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, out *log.Logger) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	c, err := client.ConnectNamed(ctx, "local") // the context that `margay serve` wrote
	if err != nil {
		return err
	}
	defer c.Close()
	locks := c.Cache("locks")

	var reports store
	ann, err := elect(ctx, locks, "reports", "ann")
	if err != nil {
		return err
	}
	out.Print("ann leads")
	if err := reports.write(ann, "by ann"); err != nil {
		return err
	}

	// Ann hangs and does not renew. Bob watches for the key to expire.
	bob, err := elect(ctx, locks, "reports", "bob")
	if err != nil {
		return err
	}
	out.Printf("bob leads, with a higher token: %v", bob.compare(ann) > 0)
	held, err := renew(ctx, locks, "reports", "bob", bob)
	if err != nil {
		return err
	}
	if err := reports.write(bob, "by bob"); err != nil {
		return err
	}

	// Ann resumes, unaware that her lease has expired. The store rejects her token.
	if err := reports.write(ann, "by ann, late"); err == nil {
		return errors.New("the store accepted a stale token")
	}
	out.Printf("what ann does now is refused; the report is %q", reports.text)
	if _, err := renew(ctx, locks, "reports", "ann", ann); !errors.Is(err, client.ErrConflict) {
		return fmt.Errorf("ann's late renewal did not conflict: %w", err)
	}

	_, err = locks.Delete(ctx, "reports", held.unchanged()) // resign, so that the others need not wait
	return err
}

// token names a write of the key. A version alone would not do: after a restore or a forced promotion,
// versions repeat, in a higher generation.
type token struct{ generation, version uint64 }

func (t token) compare(other token) int {
	return cmp.Or(cmp.Compare(t.generation, other.generation), cmp.Compare(t.version, other.version))
}

func (t token) unchanged() client.Condition { return client.IfVersionOf(t.version, t.generation) }

// claim writes the key if the condition holds, and returns the token of that write.
func claim(ctx context.Context, locks *client.Cache, office, me string, only client.Condition) (token, error) {
	version, err := locks.Put(ctx, office, []byte(me), only, client.TTL(term))
	if err != nil {
		return token{}, err
	}
	e, err := locks.Get(ctx, office) // Put does not return the generation
	if err == nil && (e.Version != version || string(e.Value) != me) {
		err = errors.New("the lease has already ended")
	}
	return token{e.Generation, e.Version}, err
}

// elect returns once this candidate leads. The result is the fencing token of its term: it is higher than
// that of any term before.
func elect(ctx context.Context, locks *client.Cache, office, me string) (token, error) {
	for {
		won, err := claim(ctx, locks, office, me, client.IfAbsent())
		leads, _, conflict := client.CurrentVersion(err)
		if !conflict {
			return won, err
		}
		if err := vacant(ctx, locks, office, leads); err != nil {
			return token{}, err
		}
	}
}

// vacant waits until the key is deleted or expires. The watch starts after the conflicting
// version, so it misses no change.
func vacant(ctx context.Context, locks *client.Cache, office string, behind uint64) error {
	w, err := locks.Watch(ctx, client.Key(office), client.FromVersion(behind))
	if err != nil {
		return err
	}
	defer w.Close()
	for ch, err := range w.Changes(ctx) {
		if err != nil || ch.Kind != client.Put {
			return err
		}
	}
	return nil
}

// renew extends the lease. Call it several times per term, and stop working if it fails. It
// returns the token for the next renewal; the fencing token does not change.
func renew(ctx context.Context, locks *client.Cache, office, me string, held token) (token, error) {
	return claim(ctx, locks, office, me, held.unchanged())
}

// store is the protected resource. It rejects tokens lower than the highest it has seen.
type store struct {
	newest token
	text   string
}

func (s *store) write(t token, text string) error {
	if t.compare(s.newest) < 0 {
		return fmt.Errorf("token %v is older than %v", t, s.newest)
	}
	s.newest, s.text = t, text
	return nil
}
