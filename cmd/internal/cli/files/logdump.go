// SPDX-License-Identifier: Apache-2.0

package files

import (
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/cli/records"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/storage"
	"margay.dev/storage/inspect"
	"margay.dev/storage/vfs"
	"margay.dev/wire/batch"
)

func (a *app) logDumpCommand() *cobra.Command {
	var withControl bool
	cmd := &cobra.Command{
		Use:   "dump DIR|JOURNAL",
		Short: "Print every intact record of each shard, skipping damage",
		Long: `Print every intact record in file order. A record that compaction relocated is printed with its
original offset and marked "carried". A record of a key's expiry is marked "expired". --control also
prints the log's internal batches, such as generation openings and checkpoints.

Given a journal file, such as one in lost/, print the records of its readable frames with their log's
id. A record is marked "voided" if its segment was flushed later, and may have been truncated since.

If there is damage, the command prints everything readable and then exits with code 4.`,
		Example: `  margay log dump DATA/shards/ID/0 --output json
  margay log dump DATA/lost
  margay log dump DATA/lost/journal-ID --output json
  margay log dump DATA/shards/ID/0 --control`,
		Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			if info, err := os.Stat(args[0]); err == nil && info.Mode().IsRegular() {
				return a.dumpJournal(args[0], withControl)
			}
			sound := true
			err := a.eachShard(args[0], func(files vfs.FS, dir string) error {
				// The shard's number is in its file headers, so a quick read is enough.
				quick, err := inspect.Read(files, dir, inspect.Options{Quick: true})
				if err != nil {
					return err
				}
				d := dumper{app: a, control: withControl, shard: quick.Shard}
				r, err := a.readWhole(files, dir, &inspect.Options{Visit: d.visit})
				if err != nil {
					return err
				}
				for _, p := range r.Problems {
					if p.Severity >= inspect.Damage {
						a.Warn("%s", p)
					}
				}
				sound = sound && r.Sound
				return nil
			})
			if err != nil || sound {
				return err
			}
			return &exit.Error{
				Err: errors.New("some of the data is damaged"), Code: exit.Refused,
				Data: "every readable record was printed; nothing was changed",
				Do:   "`margay log verify` describes the damage, and `margay log repair` previews what a repair would delete",
			}
		},
	}
	cmd.Flags().BoolVar(&withControl, "control", false, "print control batches too")
	return cmd
}

type dumper struct {
	*app

	control bool
	shard   uint32
	log     string // id of the log; empty unless the batch is from a journal
	voided  bool   // see [inspect.JournalBatch]
}

func (d dumper) visit(file string, pos int64, b batch.Batch) error {
	if b.IsControl() {
		if !d.control {
			return nil
		}
		return d.printControl(file, pos, b)
	}
	records := b.Records()
	var rec batch.Record
	for {
		ok, err := records.Next(&rec)
		if err != nil {
			d.Warn("%s at byte %d, sequence %d: %v", file, pos, b.Sequence(), err)
			return nil // the checksum is valid, so it was written this way: show the other batches
		}
		if !ok {
			return nil
		}
		if err := d.printStored(b, records, &rec); err != nil {
			return err
		}
	}
}

// storedView is a record as stored in the log, in JSON.
type storedView struct {
	records.RecordView
	Sequence uint64 `json:"sequence"`
	// Carried marks a record relocated by compaction. It keeps its original offset, generation and
	// append time.
	Carried bool `json:"carried,omitempty"`
	// Expired marks the tombstone of an expiry, which may have been relocated.
	Expired bool `json:"expired,omitempty"`
	// Origin tells how the record was written. It is empty if that is not stored.
	Origin string `json:"origin,omitempty"`
	// Settlement is the group acknowledgement that the record's batch carries.
	Settlement *batch.Settlement `json:"settlement,omitempty"`
	// LogID and Voided are set only for a record from a journal file.
	LogID  string `json:"log_id,omitempty"`
	Voided bool   `json:"voided,omitempty"`
}

func (d dumper) printStored(b batch.Batch, at *batch.Reader, rec *batch.Record) error {
	view := client.Record{
		Key: rec.Key, Value: rec.Value, Headers: rec.Headers, Timestamp: time.UnixMicro(rec.Timestamp),
		Delay: rec.Delay, TTL: rec.TTL, Shard: d.shard, Offset: at.Offset(), Generation: at.Generation(),
		AppendTime: time.UnixMicro(at.AppendTime()),
	}
	meta := rec.Meta()
	switch d.Format() {
	case output.JSON:
		out := storedView{
			RecordView: records.ViewRecord(&view), Sequence: b.Sequence(), Carried: b.IsCarried(), Expired: at.IsExpiry(&meta),
			LogID: d.log, Voided: d.voided,
		}
		if origin := at.Origin(&meta); origin != batch.OriginUnknown {
			out.Origin = origin.String()
		}
		if s, ok, err := b.Settlement(); err == nil && ok {
			out.Settlement = &s
		}
		return d.JSON(out)
	case output.Raw:
		return d.records.PrintRecord(&view)
	case output.Text: // handled below
	}
	mark := ""
	switch {
	case b.IsCarried() && at.IsExpiry(&meta):
		mark = "\t" + d.Dim(fmt.Sprintf("(expired, carried to sequence %d)", b.Sequence()))
	case b.IsCarried():
		mark = "\t" + d.Dim(fmt.Sprintf("(carried to sequence %d)", b.Sequence()))
	case b.IsExpired():
		mark = "\t" + d.Dim("(expired)")
	case b.HasSettlement():
		if s, _, err := b.Settlement(); err == nil {
			mark = "\t" + d.Dim(fmt.Sprintf("(settles %d of group %016x)", len(s.Tokens), s.Group))
		}
	}
	if d.voided {
		mark += "\t" + d.Dim("(voided)")
	}
	return d.Line("%s%s", d.records.TextRecord(&view), mark)
}

// controlView is a control batch in JSON.
type controlView struct {
	Control    []entryView `json:"control"`
	Sequence   uint64      `json:"sequence"`
	NextOffset uint64      `json:"next_offset"`
	Generation uint64      `json:"generation"`
	AppendTime string      `json:"append_time"`
	Checkpoint bool        `json:"checkpoint"`
	File       string      `json:"file"`
	Position   int64       `json:"position"`
	LogID      string      `json:"log_id,omitempty"` // set only for a batch from a journal file
}

type entryView struct {
	Type  string `json:"type"`
	Entry any    `json:"entry"`
}

// stagedView summarizes a batch of a Kafka transaction.
type stagedView struct {
	Producer       uint64
	Records, Bytes int
}

// hashesView is a [batch.DedupHashes] with the hashes in hexadecimal digits.
type hashesView struct {
	AnyKey bool
	Rows   []hashView
}

type hashView struct {
	Hash       string
	Offset     uint64
	AppendTime int64
}

// fatesView is a [batch.ProducerFates] that counts the losers of each sequence.
type fatesView struct {
	ID     uint64
	Losers map[uint64]int
}

// readable returns an entry, or a view of one that holds raw bytes.
func readable(e batch.Entry) any {
	switch e := e.(type) {
	case batch.Staged: // its records appear when they are released
		return stagedView{e.Batch.ProducerID(), e.Batch.Count(), e.Batch.Size()}
	case batch.DedupHashes:
		view := hashesView{AnyKey: e.AnyKey, Rows: make([]hashView, len(e.Rows))}
		for i, r := range e.Rows {
			view.Rows[i] = hashView{hex.EncodeToString(r.Hash[:]), r.Offset, r.AppendTime}
		}
		return view
	case batch.ProducerFates:
		view := fatesView{ID: e.ID, Losers: map[uint64]int{}}
		for _, r := range e.Rows {
			view.Losers[r.Sequence] = r.Fates.Losers()
		}
		return view
	}
	return e
}

func (d dumper) printControl(file string, pos int64, b batch.Batch) error {
	entries, err := b.Entries()
	if err != nil {
		d.Warn("%s at byte %d, sequence %d: %v", file, pos, b.Sequence(), err)
		return nil // as in visit
	}
	views := make([]entryView, len(entries))
	for i, e := range entries {
		views[i] = entryView{entryName(e), readable(e)}
	}
	if b.IsSkip() {
		views = append(views, entryView{"skip", batch.OffsetRange{From: b.BaseOffset(), To: b.NextOffset()}})
	}
	switch d.Format() {
	case output.JSON:
		return d.JSON(controlView{
			Control: views, Sequence: b.Sequence(), NextOffset: b.NextOffset(), Generation: b.Generation(),
			AppendTime: stamp(b.AppendTime()), Checkpoint: b.IsCheckpoint(), File: file, Position: pos, LogID: d.log,
		})
	case output.Raw:
		return nil // a control batch has no value
	case output.Text: // handled below
	}
	for _, v := range views {
		if err := d.Line("%s", d.Dim(fmt.Sprintf("%d/- sequence %d %s %+v", d.shard, b.Sequence(), v.Type, v.Entry))); err != nil {
			return err
		}
	}
	return nil
}

func entryName(e batch.Entry) string {
	switch e.(type) {
	case batch.Opening:
		return "opening"
	case batch.LogStart:
		return "log_start"
	case batch.CheckpointPart:
		return "checkpoint_part"
	case batch.Producer:
		return "producer"
	case batch.ExternalProducer:
		return "external_producer"
	case batch.Generations:
		return "generations"
	case batch.Cursor:
		return "cursor"
	case batch.Dedup:
		return "dedup"
	case batch.Last:
		return "last"
	case batch.Group:
		return "group"
	case batch.Settled:
		return "settled"
	case batch.Attempt:
		return "attempt"
	case batch.Dead:
		return "dead"
	case batch.Slot:
		return "slot"
	case batch.Staged:
		return "staged"
	case batch.Command:
		return "command"
	case batch.Placement:
		return "placement"
	case batch.KafkaProducer:
		return "kafka_producer"
	case batch.Horizon:
		return "horizon"
	case batch.Schedule:
		return "schedule"
	case batch.Uploaded:
		return "uploaded"
	case batch.LocalStart:
		return "local_start"
	case batch.Verdict:
		return "verdict"
	case batch.Calls:
		return "calls"
	case batch.Reply:
		return "reply"
	case batch.Outcomes:
		return "outcomes"
	case batch.Dropped:
		return "dropped"
	case batch.Skipped:
		return "skipped"
	case batch.DedupHashes:
		return "dedup_hashes"
	case batch.DedupSums:
		return "dedup_sums"
	case batch.ProducerFates:
		return "producer_fates"
	case batch.KeptProducer:
		return "kept_producer"
	case batch.Adopted:
		return "adopted"
	}
	return fmt.Sprintf("type_%d", e.Type())
}

// stamp formats a log timestamp, or returns "" for none.
func stamp(us int64) string {
	if us == 0 {
		return ""
	}
	return time.UnixMicro(us).UTC().Format(time.RFC3339Nano)
}

// dumpJournal prints the records in the readable frames of a journal file.
func (a *app) dumpJournal(name string, withControl bool) error {
	r, err := inspect.ReadJournal(vfs.OS(), name)
	if errors.Is(err, storage.ErrInvalid) {
		return &exit.Error{Err: err, Code: exit.NotThere, Do: "give a journal file, a node's data directory, or a shard directory inside it"}
	}
	if err != nil {
		return err
	}
	shown := ""
	for _, b := range r.Batches {
		d := dumper{app: a, control: withControl, shard: b.Shard, log: b.Log.String(), voided: b.Voided}
		if d.log != shown && a.Format() == output.Text {
			shown = d.log
			if err := a.Line("%s", a.Dim("log "+shown)); err != nil {
				return err
			}
		}
		if err := d.visit(name, b.Frame, b.Batch); err != nil {
			return err
		}
	}
	for _, at := range r.Corrected {
		a.Warn("%s: corrected a flipped bit in the frame at byte %d", name, at)
	}
	for _, at := range r.Unreadable {
		a.Warn("%s: no frame is readable at byte %d", name, at)
	}
	if len(r.Unreadable) == 0 {
		return nil
	}
	return &exit.Error{
		Err: fmt.Errorf("the journal is damaged in %s", human.Count(len(r.Unreadable), "place")), Code: exit.Refused,
		Data: "every readable record was printed; nothing was changed",
		Do:   "`margay log verify` on the data directory lists the shards that may have lost records",
	}
}
