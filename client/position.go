// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// A position token is positionPrefix and base64url of: log id (16), uvarint n, n times (uvarint
// shard, uvarint next offset, uvarint generation) with rising shards, CRC-32C of all that (4,
// little endian). The prefix carries the version.
//
// A position in shards 0 to n-1 that would exceed maxPlainPosition has compactPrefix instead. Its
// entries are (uvarint next offset, uvarint index), where index selects one of the generations seen
// so far. If it equals their number, a new uvarint generation follows.
//
// A position in only the first shards of a grown stream would pass for one from before the growth, which
// also covers the added shards. It has [partialPrefixes] instead, and the same encodings.
const (
	positionPrefix = "mp1_"
	compactPrefix  = "mp2_"
	// maxPlainPosition is 6 KiB in base64. Proxies commonly allow 8 KiB for a header or a URL.
	maxPlainPosition = 4608
	// maxPositionShards bounds what a token may make the client allocate.
	maxPositionShards = 1 << 16
)

// partialPrefixes maps the prefix of an encoding to the one that it has in a partial position.
func partialPrefixes() map[string]string {
	return map[string]string{positionPrefix: "mp3_", compactPrefix: "mp4_"}
}

// position is a reader's position in a log.
type position struct {
	log     batch.LogID
	shards  []shardPosition
	partial bool // the reader has left out the shards after these
}

// shardPosition is the offset of the next record of a shard, and the generation of the one before
// it.
type shardPosition struct {
	shard            uint32
	next, generation uint64
}

func (p *position) find(shard uint32) (shardPosition, bool) {
	for _, s := range p.shards {
		if s.shard == shard {
			return s, true
		}
	}
	return shardPosition{}, false
}

func (p *position) String() string {
	b := make([]byte, 0, 32+16*len(p.shards))
	b = append(b, p.log[:]...)
	b = binary.AppendUvarint(b, uint64(len(p.shards)))
	for _, s := range p.shards {
		b = binary.AppendUvarint(b, uint64(s.shard))
		b = binary.AppendUvarint(b, s.next)
		b = binary.AppendUvarint(b, s.generation)
	}
	prefix := positionPrefix
	if n := len(p.shards); len(b) > maxPlainPosition && int(p.shards[n-1].shard) == n-1 {
		prefix, b = compactPrefix, p.appendCompact(b[:len(p.log)])
	}
	if p.partial {
		prefix = partialPrefixes()[prefix]
	}
	b = binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)))
	return prefix + base64.RawURLEncoding.EncodeToString(b)
}

func (p *position) appendCompact(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(p.shards)))
	indexes := map[uint64]uint64{}
	for _, s := range p.shards {
		index, seen := indexes[s.generation]
		if !seen {
			index = uint64(len(indexes))
			indexes[s.generation] = index
		}
		if b = binary.AppendUvarint(binary.AppendUvarint(b, s.next), index); !seen {
			b = binary.AppendUvarint(b, s.generation)
		}
	}
	return b
}

// readCompact appends n entries, and reports whether their indexes are valid.
func (p *position) readCompact(n uint32, read func() uint64) bool {
	var generations []uint64
	for shard := range n {
		next, index := read(), read()
		if index == uint64(len(generations)) {
			generations = append(generations, read())
		}
		if index >= uint64(len(generations)) {
			return false
		}
		p.shards = append(p.shards, shardPosition{shard, next, generations[index]})
	}
	return true
}

// cutPositionPrefix returns a token without its prefix, and what the prefix means.
func cutPositionPrefix(token string) (rest string, compact, partial, ok bool) {
	for whole, ofPart := range partialPrefixes() {
		if rest, ok = strings.CutPrefix(token, whole); ok {
			return rest, whole == compactPrefix, false, true
		}
		if rest, ok = strings.CutPrefix(token, ofPart); ok {
			return rest, whole == compactPrefix, true, true
		}
	}
	return "", false, false, false
}

func parsePosition(token string) (*position, error) {
	fail := func(why string) (*position, error) {
		return nil, fmt.Errorf("position token %.40q: %s", token, why)
	}
	rest, compact, partial, ok := cutPositionPrefix(token)
	if !ok {
		return fail("unknown token format")
	}
	b, err := base64.RawURLEncoding.Strict().DecodeString(rest)
	if err != nil || len(b) < len(batch.LogID{})+1+4 || strings.ContainsAny(rest, "\r\n") { // the decoder passes over line breaks
		return fail("damaged")
	}
	body, sum := b[:len(b)-4], binary.LittleEndian.Uint32(b[len(b)-4:])
	if crc32.Checksum(body, crc32.MakeTable(crc32.Castagnoli)) != sum {
		return fail("damaged")
	}
	p := &position{partial: partial}
	body = body[copy(p.log[:], body):]
	read := func() uint64 {
		v, n := binary.Uvarint(body)
		if n <= 0 {
			ok = false
			return 0
		}
		body = body[n:]
		return v
	}
	n := read()
	if n == 0 || n > maxPositionShards || n > uint64(len(body)) {
		return fail("it lists no shards, or too many")
	}
	if compact && !p.readCompact(uint32(n), read) {
		return fail("damaged")
	}
	for last := int64(-1); !compact && n > 0 && ok; n-- {
		shard, next, generation := read(), read(), read()
		if int64(shard) <= last || shard >= 1<<32 {
			return fail("shards are out of order")
		}
		last = int64(shard)
		p.shards = append(p.shards, shardPosition{uint32(shard), next, generation})
	}
	if !ok || len(body) > 0 || (compact && p.String() != token) { // the checksum omits the prefix
		return fail("damaged")
	}
	return p, nil
}

// ResumeAt starts a [Durable] subscription at a token from [Subscription.Position], or at its cursor
// in the shards where that is later. It commits nothing. Use [FromPosition] instead if the token is
// your record of what has been processed: it refuses to skip the records up to a later cursor.
func ResumeAt(token string) SubscribeOption {
	return subscribeOption(func(s *subscribeConfig) {
		FromPosition(token).applySubscribe(s)
		s.laterCursorWins = true
	})
}

// hasDurableToken reports whether the subscription has both a token and a cursor. The broker then
// delivers from the cursor, and the client drops the records before the token. After a reconnection,
// the brokers still report a truncation between the two.
func (s *subscribeConfig) hasDurableToken() bool { return s.durable != "" && s.position != nil }

// checkToken compares the subscription's token, if it has one, with a shard's existing cursor. The broker
// ignores the start of such a name, so only the client can refuse it.
func (s *Subscription) checkToken(sh *shardState, cursor wire.Started) *Error {
	switch {
	case !s.cfg.hasDurableToken():
		return nil
	case sh.receive > cursor.Latest: // the client would drop new records until the log reaches the token
		return code.New(code.OutOfRange, "subscribe %s: the position is at offset %d of shard %d, which ends before offset %d",
			s.name, sh.receive, sh.id, cursor.Latest)
	case sh.receive < cursor.Offset && !s.cfg.laterCursorWins:
		return code.New(code.BadRequest,
			"subscribe %[1]s: the position is at offset %[2]d of shard %[3]d, but the cursor %[4]q is at %[5]d: "+
				"to read from the position, omit the name or run `margay stream cursor-delete %[1]s %[4]s`; "+
				"to skip to the cursor, omit the position, or use ResumeAt in Go",
			s.name, sh.receive, sh.id, s.cfg.durable, cursor.Offset)
	}
	return nil
}

// checkFutureStart refuses to create a durable name that starts in the future. A cursor cannot store the
// time, so the name's next holder would get the records before it.
//
// The client's clock decides. By the broker's, FromTime(time.Now()) would fail whenever that one is behind.
func (c *Client) checkFutureStart(ctx context.Context, stream string, cfg *subscribeConfig) *Error {
	if cfg.durable == "" || cfg.startTime() <= time.Now().UnixMicro() {
		return nil
	}
	cursors, err := c.Cursors(ctx, stream)
	if err != nil {
		return code.From(err)
	}
	if slices.ContainsFunc(cursors, func(x Cursor) bool { return x.Name == cfg.durable }) {
		return nil // the start does not apply
	}
	return code.New(code.BadRequest,
		"subscribe %s: the new durable name %q cannot start in the future, because a cursor stores no time: "+
			"create it once that time has come, or start at the latest record", stream, cfg.durable)
}

// CommitPosition is like [Subscription.Commit], but stores a token that [Subscription.Position]
// returned earlier. Use it if records are processed after the reader has moved on. It may be called
// from any goroutine, and never moves the cursor back. If another subscription has taken the name,
// the error is [ErrTakenOver]. If the token follows records that a restore has lost, and this subscription
// has not reported that as a [Gap], the error is [ErrCut].
func (s *Subscription) CommitPosition(ctx context.Context, token string) error {
	p, err := parsePosition(token)
	switch {
	case s.cfg.durable == "":
		return code.New(code.BadRequest, "commit %s: the subscription is not durable", s.name)
	case err != nil:
		return code.New(code.BadRequest, "commit %s: %w", s.name, err)
	case p.log != s.log:
		return code.New(code.BadRequest, "commit %s: the position belongs to another log", s.name)
	}
	shards := s.currentShards()
	at := make([]readPosition, len(p.shards))
	for i, sh := range p.shards {
		if findShard(shards, sh.shard) == nil {
			return code.New(code.BadRequest, "commit %s: the subscription does not read shard %d", s.name, sh.shard)
		}
		at[i] = readPosition{wire.Committing{Shard: sh.shard, Offset: sh.next}, s.commits.cutsBefore(sh)}
	}
	failure := s.store(ctx, at)
	if failure != nil && failure.Code == code.Closed {
		select {
		case <-s.over:
			failure = cmp.Or(s.failure(), failure) // why the subscription ended
		case <-ctx.Done():
		}
	}
	return orNil(failure)
}

// cutsBefore returns the number of truncations that the reader had passed at a position.
func (c *commits) cutsBefore(p shardPosition) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	cuts := c.cuts[p.shard]
	if i := slices.IndexFunc(cuts, func(t truncation) bool { return p.generation <= t.generation }); i >= 0 {
		return i
	}
	return len(cuts)
}
