// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"slices"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/reading/logread"
	"margay.dev/broker/internal/shards/leader"
	"margay.dev/router"
	"margay.dev/storage"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// maxCopyReads bounds the ReadCopy requests that a broker serves at once.
const maxCopyReads = 16

// readCopy serves a ReadCopy. The lane's later requests wait for it.
func (l *lane) readCopy(ctx context.Context, h wire.Header, body []byte) error {
	var buf []byte
	send := func(f wire.Frame) error {
		if err := errors.Join(l.mayReadCopies(), ctx.Err()); err != nil { // the token may change
			return err
		}
		buf = wire.AppendFrame(buf[:0], h.Corr, f)
		return l.lane.Write(buf)
	}
	return reply(l, h, body, &wire.ReadCopy{}, func(f *wire.ReadCopy) (wire.Frame, error) {
		if err := l.mayReadCopies(); err != nil {
			return nil, err
		}
		s := l.conn.srv
		defer s.copyReads.Add(-1)
		if s.copyReads.Add(1) > maxCopyReads {
			return nil, code.New(code.TooMany, "the broker has reached its limit of %d concurrent backup and verify reads", maxCopyReads).
				Retry(retryTooMany)
		}
		m := s.cfg.Table.Load()
		var err error
		if f.Kind == wire.CopyStored || f.Kind == wire.CopyDigests {
			err = s.readReplica(f, send)
		} else {
			err = s.readLeader(ctx, f, send)
		}
		if _, found := m.ByID(router.LogID(f.Log)); !found && errors.Is(err, code.NotFound) {
			err = l.conn.unknownLog(m) // a backup leaves out a log that is not found
		}
		if _, coded := errors.AsType[*code.Error](err); err != nil && !coded {
			err = host.ReadError(err)
		}
		return frameOrNil(&wire.Done{}, err)
	})
}

func (l *lane) mayReadCopies() error {
	if l.conn.claims.Load().Allows(token.Backup, control.BackupResource) {
		return nil
	}
	return code.New(code.PermissionDenied, "reading a copy requires the grant backup")
}

func (s *Server) readLeader(ctx context.Context, f *wire.ReadCopy, send func(wire.Frame) error) error {
	shard, refused := led(s.cfg.Table.Load(), f.Log, f.Shard)
	if refused != nil {
		return refused
	}
	v := shard.View()
	stored, _ := shard.LogState() // zero if nothing was written yet
	if err := shard.CheckLease(); err != nil {
		return err
	}
	if f.Kind == wire.CopyCommitted {
		// The replicas of a tiered shard hold nothing below the local start.
		return send(&wire.CopyBounds{From: v.LocalStart().Sequence, Until: v.Mark, Generation: stored.Generation})
	}
	emit := func(file string, data []byte) error { return send(&wire.CopyData{File: file, Data: data}) }
	if f.Kind == wire.CopyObject {
		return leader.SourceOf(shard).Object(ctx, f.From, emit)
	}
	return shard.ExportTiers(ctx, f.Kind == wire.CopyFiles, emit)
}

func (s *Server) readReplica(f *wire.ReadCopy, send func(wire.Frame) error) error {
	if s.cfg.Host == nil {
		return code.New(code.Unsupported, "this broker does not support reading replicas for verification")
	}
	ref, copies := host.Ref{Log: f.Log, Shard: f.Shard}, s.cfg.Host.Copies()
	i := slices.IndexFunc(copies, func(c host.Copy) bool { return c.Ref == ref })
	if i < 0 {
		return code.New(code.Unavailable, "the broker has no open copy of shard %d", f.Shard)
	}
	log := copies[i].Log
	if f.Kind == wire.CopyStored {
		st := log.State()
		return send(&wire.CopyBounds{From: st.StartSequence, Until: st.Length, Generation: st.Generation})
	}
	var out wire.CopyData
	err := storage.Walk(log, f.From, f.Until, func(_ uint64, run []byte) error {
		out.Data = appendDigests(out.Data[:0], run)
		return send(&out)
	})
	if corrupt, ok := errors.AsType[*storage.CorruptError](err); ok {
		s.cfg.Host.ReportDamage(ref, corrupt)
	}
	return err
}

// appendDigests appends the digest of each batch in run. A digest leaves out the flushed length and
// the checksum over it, because each replica stamps its own.
func appendDigests(dst, run []byte) []byte {
	le, hash, scratch := binary.LittleEndian, sha256.New(), make([]byte, 0, sha256.Size)
	for b := range logread.Batches(run) {
		assigned := le.AppendUint64(le.AppendUint64(scratch, b.BaseOffset()), b.Generation())
		hash.Reset()
		hash.Write(le.AppendUint64(assigned, uint64(b.AppendTime())))
		hash.Write(b.Produced())
		dst = append(le.AppendUint64(dst, b.Sequence()), hash.Sum(scratch)[:wire.CopyDigestSize-8]...)
	}
	return dst
}
