// SPDX-License-Identifier: Apache-2.0

//go:build unix

package outbox_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"margay.dev/client/outbox"
	"margay.dev/cluster"
	"margay.dev/cluster/local"
	"margay.dev/cluster/process"
	"margay.dev/controlplane/postgrestest"
	"margay.dev/internal/child"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// relayProcess is `margay outbox relay`.
type relayProcess struct {
	*child.Process
	t                *testing.T
	contextFile, url string
}

func (p *relayProcess) start() {
	p.t.Helper()
	cmd := exec.Command(process.Binary(p.t), "outbox", "relay", "--context", p.contextFile, "--timeout", "1m", "--postgres", p.url)
	cmd.Stderr = p.t.Output()
	started, err := child.Start(cmd)
	must(p.t, err)
	p.Process = started
	p.t.Cleanup(func() { started.Kill() })
}

// writer commits and rolls back transactions that each count up an account and announce the new number.
// The account's row lock orders the transactions of a key.
func writer(ctx context.Context, db *sql.DB, rng *rand.Rand) error {
	for wait.Sleep(ctx, 10*time.Millisecond) {
		if err := transfer(db, rng); err != nil {
			return err
		}
	}
	return nil
}

const accounts = 16

func transfer(db *sql.DB, rng *rand.Rand) error {
	tx, err := db.Begin()
	if err != nil {
		return err
	}
	defer tx.Rollback()
	account, undo := rng.IntN(accounts), rng.IntN(5) == 0
	var value string
	if err := tx.QueryRow(`UPDATE accounts SET n = n + 1 WHERE id = $1 RETURNING n`, account).Scan(&value); err != nil {
		return err
	}
	if undo {
		value = "rolled back"
	}
	query, args := event(fmt.Sprint(account), value).Insert()
	if _, err := tx.Exec(query, args...); err != nil {
		return err
	}
	if rng.IntN(20) == 0 {
		time.Sleep(250 * time.Millisecond) // rows with higher ids are published meanwhile
	}
	if undo {
		return nil
	}
	return tx.Commit()
}

// lockHolder waits until one of the relays is in a round, and leaves that relay frozen.
func lockHolder(d database, relays []*relayProcess) (holder *relayProcess) {
	await.True(d.t, "a relay that holds the lock", func() bool {
		for i, p := range relays {
			holds := func() (yes bool) {
				must(d.t, d.db.QueryRow(`SELECT count(*) > 0 FROM pg_locks JOIN pg_stat_activity USING (pid)
					WHERE locktype = 'advisory' AND application_name = $1`, fmt.Sprint("relay", i)).Scan(&yes))
				return yes
			}
			if !holds() {
				continue
			}
			must(d.t, p.Suspend(true))
			if holds() {
				holder = p
				return true
			}
			must(d.t, p.Suspend(false))
		}
		return false
	})
	return holder
}

// One relay connects directly, and the other through PgBouncer.
func TestEachCommittedRowIsStoredOnceInOrderThroughFaults(t *testing.T) {
	process.Binary(t)
	server := postgrestest.New(t)
	urls := []string{server.URL(), postgrestest.PgBouncer(t, server, "transaction")}
	d := newDatabase(t, server.URL())
	d.db.SetMaxIdleConns(10)
	d.exec(fmt.Sprintf(`CREATE TABLE accounts AS SELECT id, 0 AS n FROM generate_series(0, %d) id`, accounts-1))
	c := cluster.Start(t, cluster.Config{})
	// The window outlasts the test, however slow the machine is.
	c.Create(control.PresetStream, control.LogSpec{Name: "events", Shards: new(2), DedupWindow: new(control.Duration(time.Hour))})
	var relays []*relayProcess
	for i, url := range urls {
		relays = append(relays, &relayProcess{t: t, contextFile: c.ContextFile(), url: fmt.Sprint(url, "&application_name=relay", i)})
		relays[i].start()
	}

	ctx, stopWriters := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stopWriters()
	for i := range uint64(8) {
		writers.Go(func() {
			if err := writer(ctx, d.db, rand.New(rand.NewPCG(i, 1))); err != nil {
				t.Error(err)
			}
		})
	}
	faults := []string{"kill", "pause", "failover", "kill"}
	if !testing.Short() {
		faults = slices.Concat(faults, []string{"freeze"}, slices.Repeat(faults, 3))
	}
	for i, fault := range faults {
		var newest int
		must(t, d.db.QueryRow(`SELECT coalesce(max(id), 0) FROM margay_outbox`).Scan(&newest))
		holder := lockHolder(d, relays)
		switch fault {
		case "kill":
			must(t, holder.Kill())
			holder.start()
		case "pause":
			await.True(t, "a backlog", func() bool { return d.count("true") > 100 })
			must(t, holder.Suspend(false))
		case "freeze": // until Postgres has passed the lock to the other relay
			d.insert(outbox.Message{Log: "events", Expires: time.Unix(1, 0)})
			d.awaitCount("expires IS NOT NULL", 0)
			must(t, holder.Suspend(false))
		case "failover": // in the middle of a round
			leader := c.Leader("events", i%2)
			must(t, holder.Suspend(false))
			c.Kill(leader)
			c.Await("events", local.LedWithout(leader))
			c.Start(leader)
			c.Await("events", local.Online)
		}
		d.awaitCount(fmt.Sprint("id <= ", newest), 0)
	}
	stopWriters()
	writers.Wait()
	d.awaitCount("true", 0)

	stored, all := map[string]int{}, records(t, c.Connect(), "events")
	for _, rec := range all {
		stored[string(rec.Key)]++
		if want := fmt.Sprint(stored[string(rec.Key)]); string(rec.Value) != want {
			t.Fatalf("account %s has %q at offset %d, want %s", rec.Key, rec.Value, rec.Offset, want)
		}
	}
	for account := range accounts {
		var committed int
		must(t, d.db.QueryRow(`SELECT n FROM accounts WHERE id = $1`, account).Scan(&committed))
		if got := stored[fmt.Sprint(account)]; got != committed {
			t.Errorf("account %d has %d records for %d commits", account, got, committed)
		}
	}
	t.Logf("%d rows through %d faults", len(all), len(faults))
}

// The server is blocked in a write, so it is not idle in the transaction.
func TestRelayFrozenInALargeReadLosesItsLock(t *testing.T) {
	if testing.Short() || runtime.GOOS != "linux" {
		t.Skip("waits 15 s for Linux's TCP_USER_TIMEOUT")
	}
	r := newRigAt(t, postgrestest.New(t).URL())
	r.exec(`INSERT INTO margay_outbox (log, value) SELECT 'events', convert_to(repeat('x', 7 << 20), 'UTF8') FROM generate_series(1, 2)`)
	frozen := r.pauseBefore(reading)
	frozen.conn.PgConn().Exec(context.Background(), "SELECT value FROM margay_outbox") // sent, and never read
	r.drain()
	frozen.kill()
	r.expectCount("true", 0)
}

func TestInterruptedCommandDoesNotBlameTheDatabase(t *testing.T) {
	binary := process.Binary(t)
	r := newRig(t)
	r.insert(outbox.Message{Log: "missing"})
	cmd := exec.CommandContext(await.Within(t), binary, "outbox", "relay", "--once", "--context", r.node.ContextFile(), "--postgres", r.url)
	output := &relay{}
	cmd.Stderr = output
	must(t, cmd.Start())
	await.True(t, "the row's failure", func() bool { return output.logged("not_found") > 0 })
	must(t, cmd.Process.Signal(os.Interrupt))
	_ = cmd.Wait() // ProcessState has the result
	if code := cmd.ProcessState.ExitCode(); code != 1 || output.logged("rows may still wait") != 1 || output.logged("URL") != 0 {
		t.Errorf("exit %d, want 1 and no advice about the database:\n%s", code, output.log.String())
	}
}

func TestCommandsCreateAndDrainTheTable(t *testing.T) {
	binary := process.Binary(t)
	r := newRig(t)
	margay := func(wantCode int, args ...string) string {
		t.Helper()
		cmd := exec.CommandContext(await.Within(t), binary, append([]string{"outbox", "--context", r.node.ContextFile()}, args...)...)
		output, err := cmd.CombinedOutput()
		if _, exited := errors.AsType[*exec.ExitError](err); (err != nil && !exited) || cmd.ProcessState.ExitCode() != wantCode {
			t.Fatalf("margay outbox %s: %v, want exit code %d\n%s", args, err, wantCode, output)
		}
		return string(output)
	}
	file := filepath.Join(t.TempDir(), "url")
	margay(2, "relay")
	margay(2, "relay", "--postgres-file", file)
	must(t, os.WriteFile(file, []byte("\n"), 0o600))
	margay(2, "relay", "--postgres-file", file)
	must(t, os.WriteFile(file, []byte(r.url+"\n"), 0o600))
	margay(2, "relay", "--postgres-file", file, "--postgres", r.url)
	if output := margay(2, "relay", "--postgres", "postgres://u:secret@127.0.0.1:port/db"); strings.Contains(output, "secret") {
		t.Errorf("the error shows the password: %s", output)
	}

	r.exec("DROP TABLE margay_outbox")
	if output := margay(1, "relay", "--postgres-file", file, "--once"); !strings.Contains(output, "margay outbox schema") {
		t.Errorf("without a table: %s", output)
	}
	r.exec(margay(0, "schema"))
	r.insert(event("k", "job"))
	margay(0, "relay", "--postgres-file", file, "--once")
	r.expectValues("events", "job")

	running := &relayProcess{t: t, contextFile: r.node.ContextFile(), url: r.url}
	running.start()
	r.insert(event("k", "next"))
	r.awaitCount("true", 0)
	if state := running.Terminate(await.Patience); !state.Success() {
		t.Errorf("after SIGTERM: %v", state)
	}
}
