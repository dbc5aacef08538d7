// SPDX-License-Identifier: Apache-2.0

package outbox_test

import (
	"context"
	"crypto/rand"
	"database/sql"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"margay.dev/client/outbox"
	"margay.dev/wire/await"
)

// openWith opens the rig's database as the command does, so that results arrive as text.
func (r *rig) openWith(change func(*pgx.ConnConfig)) *sql.DB {
	cfg, err := pgx.ParseConfig(r.url)
	must(r.t, err)
	cfg.DefaultQueryExecMode = pgx.QueryExecModeExec
	change(cfg)
	db := stdlib.OpenDB(*cfg)
	r.t.Cleanup(func() { db.Close() })
	return db
}

func uniqueName() string { return "margay_test_" + strings.ToLower(rand.Text()) }

// runOnce returns the result of a relay with Once. It ends the relay at its first retry.
func (r *rig) runOnce(db *sql.DB) error {
	relay := startRelay(r.t, db, r.client, outbox.Config{Once: true})
	await.True(r.t, "the relay to end or retry", func() bool {
		select {
		case <-relay.done:
			return true
		default:
			return relay.logged("retrying") > 0
		}
	})
	relay.cancel()
	<-relay.done
	return relay.err
}

func trigger(definition, body string) string {
	return fmt.Sprintf(`CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN %s; END $$;
		CREATE %s EXECUTE FUNCTION f()`, body, definition)
}

func TestRelayWorksOrNamesWhatKeepsRowsInTheTable(t *testing.T) {
	const (
		secured  = `ALTER TABLE margay_outbox ENABLE ROW LEVEL SECURITY;`
		open     = secured + `CREATE POLICY p ON margay_outbox TO NAME USING (true);`
		referrer = `CREATE TABLE child (log text COLLATE "C", id bigint, FOREIGN KEY (log, id) REFERENCES margay_outbox %s);
			INSERT INTO child SELECT log, id FROM margay_outbox`
		beforeDelete = `TRIGGER t BEFORE DELETE ON margay_outbox FOR EACH ROW`
		atCommit     = `CONSTRAINT TRIGGER t AFTER DELETE ON margay_outbox INITIALLY DEFERRED FOR EACH ROW`
		published    = `CREATE PUBLICATION NAME FOR TABLE margay_outbox;`
	)
	node := newRig(t)
	for name, c := range map[string]struct{ setup, cause string }{
		"no policy":            {secured, "row security"},
		"policy for select":    {secured + `CREATE POLICY p ON margay_outbox FOR SELECT USING (true)`, "row security"},
		"policy for some rows": {secured + `CREATE POLICY p ON margay_outbox USING (key = 'other')`, "row security"},
		"policy for others":    {secured + `CREATE POLICY p ON margay_outbox TO CURRENT_USER USING (true)`, "row security"},
		"restrictive policy":   {open + `CREATE POLICY q ON margay_outbox AS RESTRICTIVE USING (key = 'other')`, "row security"},
		"policy for all rows":  {open, ""},
		"trigger that skips":   {trigger(beforeDelete, `RETURN NULL`), "trigger"},
		"trigger that raises":  {trigger(beforeDelete, `RAISE 'append only'`), "append only"},
		"deferred trigger":     {trigger(atCommit, `RAISE 'append only'`), "append only"},
		"trigger that allows":  {trigger(beforeDelete, `RETURN OLD`), ""},
		"rule":                 {`CREATE RULE r AS ON DELETE TO margay_outbox DO INSTEAD NOTHING`, "rule"},
		"foreign key":          {fmt.Sprintf(referrer, ""), "foreign key"},
		"deferred foreign key": {fmt.Sprintf(referrer, "INITIALLY DEFERRED"), "foreign key"},
		"cascade":              {fmt.Sprintf(referrer, "ON DELETE CASCADE"), ""},
		"publication":          {published, ""},
		"no replica identity":  {published + `ALTER TABLE margay_outbox REPLICA IDENTITY NOTHING`, "replica identity"},
	} {
		t.Run(name, func(t *testing.T) {
			r := &rig{database: newDatabase(t, emptySchema(t)), node: node.node, admin: node.admin, client: node.client}
			before := len(records(t, r.client, "events"))
			r.insert(event("k", "job"))
			role := uniqueName()
			named := func(statements string) { r.exec(strings.ReplaceAll(statements, "NAME", role)) }
			named(`CREATE ROLE NAME; GRANT SELECT, DELETE, UPDATE (error) ON margay_outbox TO NAME;
				DO $$ BEGIN EXECUTE format('GRANT USAGE ON SCHEMA %I TO NAME', current_schema()); END $$;` + c.setup)
			defer named(`DROP PUBLICATION IF EXISTS NAME; DROP OWNED BY NAME; DROP ROLE NAME`)

			err := r.runOnce(r.openWith(func(cfg *pgx.ConnConfig) { cfg.RuntimeParams["role"] = role }))
			stored, left := len(records(t, r.client, "events"))-before, r.count("true")
			if c.cause == "" && (err != nil || stored != 1 || left != 0) {
				t.Errorf("%d records, %d rows and %v, want the row to be relayed", stored, left, err)
			}
			if c.cause != "" && (!strings.Contains(fmt.Sprint(err), c.cause) || stored != 0 || left != 1) {
				t.Errorf("%d records, %d rows and %v, want no record and an error with %q", stored, left, err, c.cause)
			}
		})
	}
}

func TestErrorThatCannotBeStoredKeepsNoPublishedRow(t *testing.T) {
	r := newRig(t)
	r.exec(trigger(`TRIGGER t BEFORE UPDATE ON margay_outbox FOR EACH ROW`, `RAISE 'no updates'`))
	r.insert(outbox.Message{Log: "events", Key: make([]byte, 5000)}, event("k", "job"))
	if err := r.runOnce(r.db); !strings.Contains(fmt.Sprint(err), "no updates") {
		t.Errorf("got %v, want the trigger's error", err)
	}
	r.expectValues("events", "job")
	r.expectCount("true", 1)
}

func TestNoSettingChangesARecord(t *testing.T) {
	const text = "Zürich"
	created := time.Date(2001, 2, 3, 4, 5, 6, 7000, time.UTC)
	for name, c := range map[string]struct{ encoding, setting, value string }{
		"database's encoding":   {"WIN1252", "DateStyle", "German"},
		"no encoding":           {"SQL_ASCII", "TimeZone", "Asia/Kathmandu"},
		"connection's encoding": {"", "client_encoding", "LATIN1"},
		"rounded floats":        {"", "extra_float_digits", "-10"},
		"escaped bytes":         {"", "bytea_output", "escape"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			database := uniqueName()
			if c.encoding != "" {
				admin := r.database
				admin.exec(fmt.Sprintf(`CREATE DATABASE %s TEMPLATE template0 ENCODING %s LOCALE 'C'`, database, c.encoding))
				t.Cleanup(func() { admin.exec(`DROP DATABASE ` + database + ` WITH (FORCE)`) })
			}
			r.db = r.openWith(func(cfg *pgx.ConnConfig) {
				cfg.RuntimeParams[c.setting] = c.value
				if c.encoding != "" {
					cfg.Database = database
					cfg.RuntimeParams["search_path"] = "public"
				}
			})
			r.exec(outbox.Schema)
			r.exec(`INSERT INTO margay_outbox (log, value, headers, dedup_id)
				SELECT 'events', $1, jsonb_build_object('city', city), city || 0 FROM convert_from($1::bytea, 'UTF8') city`, []byte(text))
			r.insert(outbox.Message{Log: "events", Value: []byte(text), Headers: map[string]string{"city": text}, DedupID: text + "1"})
			r.exec(`UPDATE margay_outbox SET created = $1`, created)
			r.expectCount(fmt.Sprintf(`convert_to(headers ->> 'city', 'UTF8') = '\x%x'`, text), 2)
			must(t, r.runOnce(r.db))
			r.expectValues("events", text, text)
			for i, rec := range records(t, r.client, "events") {
				if string(rec.Headers[0].Value) != text || rec.DedupID != fmt.Sprint(text, i) || !rec.Timestamp.Equal(created) {
					t.Errorf("got the header %q, the id %q and the time %v", rec.Headers[0].Value, rec.DedupID, rec.Timestamp)
				}
			}
		})
	}
}

// deafDriver returns a database whose first statement with the given part ignores its context, as lib/pq
// does while its backend is frozen. The channel is closed when that statement begins.
func (r *rig) deafDriver(statement string) (*sql.DB, <-chan struct{}) {
	reached, thawed := make(chan struct{}), make(chan struct{})
	var frozen atomic.Bool
	db := open(r.t, r.url, beforeStatement(func(_ *pgx.Conn, sql string) {
		if strings.Contains(sql, statement) && !frozen.Swap(true) {
			close(reached)
			<-thawed
		}
	}))
	context.AfterFunc(r.t.Context(), func() { close(thawed) })
	return db, reached
}

func TestRelayReturnsAlthoughItsDriverHangs(t *testing.T) {
	r := newRig(t)
	db, reached := r.deafDriver(listing)
	relay := startRelay(t, db, r.client, outbox.Config{})
	<-reached
	relay.cancel()
	select {
	case <-relay.done:
	case <-await.Within(t).Done():
		t.Error("the relay ignores its context")
	}
}

func TestRelayReportsAndOutlivesAHungDriver(t *testing.T) {
	if testing.Short() {
		t.Skip("waits 10 s for the database")
	}
	r := newRig(t)
	r.insert(event("k", "job"))
	db, _ := r.deafDriver(listing)
	startRelay(t, db, r.client, outbox.Config{}).awaitLog("does not respond")
	r.awaitCount("true", 0)
}

func TestRepeatedSchemaWaitsForNoInsert(t *testing.T) {
	d := newDatabase(t, emptySchema(t))
	d.begin(event("k", "open"))
	d.exec(`SET LOCAL lock_timeout = '1s';` + outbox.Schema)
}

func TestLargestRowThatTheTableAcceptsIsPublished(t *testing.T) {
	r := newRig(t)
	m := outbox.Message{
		Log: "events", Key: []byte("k"), DedupID: strings.Repeat("x", 128), Priority: 9,
		NotBefore: time.Now().Add(time.Hour), Expires: time.Now().Add(2 * time.Hour),
	}
	m.Value = make([]byte, 8<<20-1<<10)
	if query, args := m.Insert(); !fails(r.db.Exec(query, args...)) {
		t.Fatal("the table accepts a row that leaves less than 1 KiB for its framing")
	}
	m.Value = m.Value[1:]
	r.insert(m)
	r.drain()
	r.expectCount("true", 0)
}

func fails(_ sql.Result, err error) bool { return err != nil }

func TestRoundsShrinkUntilTheirDeletionEndsInTime(t *testing.T) {
	r := newRig(t)
	// This is the error of statement_timeout, without a dependence on the machine's speed.
	r.exec(trigger(`TRIGGER t AFTER DELETE ON margay_outbox REFERENCING OLD TABLE AS gone FOR EACH STATEMENT`,
		`IF (SELECT count(*) FROM gone) > 30 THEN RAISE query_canceled; END IF; RETURN NULL`))
	const rows = 100
	r.fill("events", rows)
	relay := startRelay(t, r.db, r.client, outbox.Config{Once: true})
	await.True(t, "an empty table, or five retries", func() bool { return r.count("true") == 0 || relay.logged("retrying") >= 5 })
	r.expectCount("true", 0)
	relay.wait()
	if stored := len(records(t, r.client, "events")); stored != rows {
		t.Errorf("%d records, want %d", stored, rows)
	}
	if relay.logged("a trigger") == 0 {
		t.Error("the log names no cause")
	}
}
