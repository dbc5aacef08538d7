// SPDX-License-Identifier: Apache-2.0

package outbox_test

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/client/outbox"
	"margay.dev/controlplane/postgrestest"
)

func TestRowBecomesItsRecord(t *testing.T) {
	// Drivers differ in whether they ask the server for the types of the arguments.
	for _, mode := range []string{"cache_statement", "exec", "simple_protocol"} {
		t.Run(mode, func(t *testing.T) {
			url := emptySchema(t)
			separator := "&"
			if !strings.Contains(url, "://") {
				separator = " "
			}
			checkRecords(t, newRigAt(t, url+separator+"default_query_exec_mode="+mode))
		})
	}
}

func checkRecords(t *testing.T, r *rig) {
	const odd = "'); DROP TABLE margay_outbox; -- \"\\\n$1 é"
	began := time.Now()
	r.insert(
		outbox.Message{
			Log: "events", Key: []byte{0, 255}, Value: []byte(odd), Headers: map[string]string{odd: odd, "a": "", "outbox-id": "copied"}, Priority: 9,
			NotBefore: began.Add(time.Hour), Expires: began.Add(2 * time.Hour), DedupID: odd,
		},
		outbox.Message{Log: "events", Key: []byte{}, Value: []byte{}, NotBefore: began.Add(-time.Hour)},
		outbox.Message{Log: "events"},
		outbox.Message{Log: "events", Value: []byte("expired"), Expires: began.Add(-time.Hour)},
		outbox.Message{Log: "missing", Value: []byte("expired"), Expires: began.Add(-time.Hour)},
		outbox.Message{Log: "events", Key: []byte{0, 255}, Value: []byte("repeated"), DedupID: odd},
	)
	r.exec(`INSERT INTO margay_outbox (log, headers, not_before, expires, created) VALUES
		('events', '{}', '-infinity', 'infinity', '2001-02-03 04:05:06.000007Z'), ('events', NULL, NULL, '9999-12-31', now())`)
	r.drain()
	r.expectCount("true", 0)
	r.expectValues("events", odd, "", "", "", "")

	got := records(t, r.client, "events")
	full, elapsed := got[0], time.Since(began)
	headers := []client.Header{{Key: odd, Value: []byte(odd)}, {Key: "a", Value: []byte{}}, {Key: "outbox-id", Value: []byte(odd)}}
	if string(full.Key) != "\x00\xff" || fmt.Sprint(full.Headers) != fmt.Sprint(headers) || full.Priority != 9 || full.DedupID != odd {
		t.Errorf("the full record is %+v", full)
	}
	if (time.Hour-full.Delay).Abs() > elapsed || (full.TTL-full.Delay-time.Hour).Abs() > time.Millisecond {
		t.Errorf("delay %v and TTL %v after %v, want what remains of 1h and 2h", full.Delay, full.TTL, elapsed)
	}
	if !reflect.DeepEqual([][]byte{got[1].Key, got[1].Value, got[2].Key, got[2].Value}, [][]byte{{}, {}, nil, nil}) {
		t.Errorf("empty and NULL were confused: %#v, %#v", got[1], got[2])
	}
	if want := time.Date(2001, 2, 3, 4, 5, 6, 7000, time.UTC); !got[3].Timestamp.Equal(want) {
		t.Errorf("timestamp %v, want %v", got[3].Timestamp, want)
	}
	for _, rec := range got[1:] {
		if rec.Delay != 0 || rec.TTL != 0 || len(rec.DedupID) != 36 {
			t.Errorf("got %+v, want no delay, no TTL and a UUID", rec)
		}
	}
}

// badRow is a row that can never be published.
type badRow struct {
	columns, values string
	refused         bool   // a check of the table refuses it
	reason          string // part of its stored error
}

var badRows = []badRow{
	{"value", `convert_to(repeat('x', 17 << 20), 'UTF8')`, true, "too_large"},
	{"value", `convert_to(repeat('x', (8 << 20) - 40), 'UTF8')`, true, "too_large"}, // fits only without its framing
	{"value", `convert_to(repeat('x', 8 << 20), 'UTF8')`, true, "too_large"},
	{"headers", `jsonb_build_object('a', repeat('x', 9 << 20))`, true, "too_large"},
	{"headers", `(SELECT jsonb_object_agg(i, 'x'::text) FROM generate_series(1, 65) i)`, false, "too_large"},
	{"headers", `'[]'`, true, "object of strings"},
	{"headers", `'null'`, true, "object of strings"},
	{"headers", `'"text"'`, true, "object of strings"},
	{"headers", `'{"a": null}'`, true, "object of strings"},
	{"headers", `'{"a": ["b"]}'`, true, "object of strings"},
	// Each of these numbers would take 131 kB as text.
	{"headers", `(SELECT jsonb_object_agg(i, 1e131000) FROM generate_series(1, 10) i)`, true, "object of strings"},
	{"headers", `'{"a": "b", "dedup-id": "c"}'`, true, "reserved"},
	{"priority", `256`, true, "priority"},
	{"priority", `-1`, true, "priority"},
	{"dedup_id", `''`, true, "dedup_id is empty"},
	{"dedup_id", `repeat('x', 129)`, true, "too_large"},
	{"not_before", `'infinity'`, true, "not_before"},
	{"not_before", `'294276-01-01'`, false, "not_before"},
	{"not_before, expires", `now() + '2 days', now() + '1 day'`, true, "before the delay"},
	{"created", `'infinity'`, true, "created"},
	{"created", `'-infinity'`, true, "created"},
	{"created", `'294276-01-01'`, false, "created"},
}

func (b badRow) insert() string {
	return fmt.Sprintf(`INSERT INTO margay_outbox (log, key, %s) VALUES ('events', 'k', %s)`, b.columns, b.values)
}

func TestTableRefusesWhatMargayAlwaysWould(t *testing.T) {
	d := newDatabase(t, emptySchema(t))
	d.exec(outbox.Schema) // a migration may repeat it
	for _, b := range badRows {
		if !b.refused {
			continue
		}
		if _, err := d.db.Exec(b.insert()); err == nil || !strings.Contains(err.Error(), "check constraint") {
			t.Errorf("%s = %s: %v, want a failed check", b.columns, b.values, err)
		}
	}
	for _, m := range []outbox.Message{
		{},
		{Log: "two words"},
		{Log: "a/b/c/d"},
		{Log: "events\n"},
		{Log: "events", Headers: map[string]string{"a": "\xff"}},
		{Log: "events", Headers: map[string]string{"a": "\x00"}},
	} {
		query, args := m.Insert()
		if _, err := d.db.Exec(query, args...); err == nil {
			t.Errorf("%+v was inserted", m)
		}
	}
	d.insert(outbox.Message{Log: "acme/prod/orders"}, outbox.Message{Log: "prod/_Kafka.Topic"})
}

func TestBadRowKeepsItsErrorAndHoldsUpNothing(t *testing.T) {
	r := newRig(t)
	r.exec(`DO $$ DECLARE name text; BEGIN
		FOR name IN SELECT conname FROM pg_constraint WHERE conrelid = 'margay_outbox'::regclass AND contype = 'c' LOOP
			EXECUTE format('ALTER TABLE margay_outbox DROP CONSTRAINT %I', name);
		END LOOP; END $$`)
	var want []string
	for i, b := range badRows {
		r.exec(b.insert())
		want = append(want, fmt.Sprint("after ", i))
		r.insert(event("k", want[i]))
	}
	names := []string{"", "two words", "a/b/c/d", "'; DELETE FROM margay_outbox; -- é", strings.Repeat("x", 300)}
	for _, name := range names {
		r.insert(outbox.Message{Log: name})
	}
	r.insert(outbox.Message{Log: "events", Key: make([]byte, 5000)})
	relay := startRelay(t, r.db, r.client, outbox.Config{Once: true})
	relay.wait()

	r.expectValues("events", want...)
	all := len(badRows) + len(names) + 1
	r.expectCount("error IS NOT NULL", all)
	if n := relay.logged("cannot be published"); n != all {
		t.Errorf("%d rows were logged, want %d", n, all)
	}
	for i, b := range badRows {
		var reason string
		must(t, r.db.QueryRow(`SELECT error FROM margay_outbox WHERE log = 'events' AND id = $1`, 2*i+1).Scan(&reason))
		if !strings.Contains(reason, b.reason) {
			t.Errorf("%s = %s has the error %q, want %q", b.columns, b.values, reason, b.reason)
		}
	}
}

func TestClearingAnErrorRetriesTheRow(t *testing.T) {
	r := newRig(t)
	_, err := r.admin.CreateQueue(t.Context(), admin.QueueSpec{Name: "jobs", Unmatched: new("refuse")})
	must(t, err)
	r.insert(outbox.Message{Log: "jobs", Key: []byte("é\x00\xff"), Value: []byte("job")})
	r.drain()
	r.expectCount("error LIKE '%no group selects%'", 1)

	_, err = r.admin.UpdateQueue(t.Context(), "jobs", 0, admin.QueuePatch{Unmatched: new("keep")})
	must(t, err)
	r.drain()
	r.expectValues("jobs")
	r.exec(`UPDATE margay_outbox SET error = NULL`)
	r.drain()
	r.expectValues("jobs", "job")
	r.expectCount("true", 0)
}

func TestRoundReadsAtMost16MiB(t *testing.T) {
	r := newRig(t)
	r.exec(`INSERT INTO margay_outbox (log, value) SELECT 'events', convert_to(repeat('x', 6 << 20), 'UTF8') FROM generate_series(1, 3)`)
	paused := r.pauseBefore(committing)
	if n := len(records(t, r.client, "events")); n > 2 {
		t.Errorf("one round published %d rows of 6 MiB", n)
	}
	paused.resume()
	paused.wait()
	if n := len(records(t, r.client, "events")); n != 3 {
		t.Errorf("%d rows were published, want 3", n)
	}
}

func TestRelaysShareATableThroughPgBouncer(t *testing.T) {
	server := postgrestest.New(t)
	pooled := postgrestest.PgBouncer(t, server, "transaction") + "&default_query_exec_mode=exec"
	must(t, server.Execute(t.Context(), "CREATE SCHEMA shop"))
	r := newRigAt(t, server.URL()+"&search_path=shop")
	db := open(t, pooled, nil)
	relays := []*relay{
		startRelay(t, db, r.client, outbox.Config{SearchPath: "shop"}),
		startRelay(t, db, r.node.Connect(), outbox.Config{SearchPath: "shop"}),
	}
	var want []string
	for i := range 60 {
		want = append(want, fmt.Sprint(i))
		r.insert(event("k", want[i]))
		if i%20 == 19 {
			r.awaitCount("true", 0)
		}
	}
	r.expectValues("events", want...)
	for _, relay := range relays {
		relay.cancel()
		relay.wait()
	}
	for range 5 { // the pooler's connections take turns
		var leaked int
		must(t, db.QueryRow(`SELECT (SELECT count(*) FROM pg_settings WHERE source = 'session' AND name NOT LIKE 'transaction%'
			AND setting <> reset_val) + (SELECT count(*) FROM pg_locks WHERE locktype = 'advisory')`).Scan(&leaked))
		if leaked > 0 {
			t.Fatalf("%d settings or locks have outlived their transaction", leaked)
		}
	}
}
