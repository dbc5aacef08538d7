// SPDX-License-Identifier: Apache-2.0

package control

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// Limits of [Log.MaxCompactionLag].
const (
	// DefaultMaxCompactionLag applies to a log on disk that is created with KeepNewest, except a Kafka topic.
	DefaultMaxCompactionLag = 7 * 24 * time.Hour
	MinMaxCompactionLag     = time.Second
)

// kafkaMaxLag is the topic config that stores the setting max_compaction_lag. Every release with format
// version 9 can read it.
const kafkaMaxLag = "max.compaction.lag.ms"

// MaxCompactionLag returns the time within which a replaced record is compacted, however little
// space that frees. It is zero if there is no limit.
func (l *Log) MaxCompactionLag() time.Duration {
	millis, err := strconv.ParseInt(l.kafkaConfig(kafkaMaxLag), 10, 64)
	if err != nil || millis <= 0 || millis > MaxTTL.Milliseconds() {
		return 0
	}
	return time.Duration(millis) * time.Millisecond
}

// SetMaxCompactionLag stores the result of [Log.MaxCompactionLag], in whole milliseconds.
func (l *Log) SetMaxCompactionLag(lag time.Duration) {
	if lag == l.MaxCompactionLag() { // keeps a config with which a Kafka client has spelled out "no limit"
		return
	}
	configs := maps.Collect(KafkaConfigsOf(l.KafkaConfigs))
	delete(configs, kafkaMaxLag)
	if lag > 0 {
		configs[kafkaMaxLag] = strconv.FormatInt(lag.Milliseconds(), 10)
	}
	l.KafkaConfigs = FormatKafkaConfigs(configs)
}

// defaultMaxLag returns the [Log.MaxCompactionLag] of a new log.
func (l *Log) defaultMaxLag() time.Duration {
	if l.Keep != KeepNewest || l.Storage != StorageDisk || l.IsKafkaTopic() {
		return 0
	}
	// A long compaction lag must not make the default invalid.
	doubled := 2 * min(l.CompactionLag, MaxTTL/2)
	return max(DefaultMaxCompactionLag, doubled.Round(time.Millisecond))
}

// applyMaxLag gives a new log its longest compaction lag. A spec with Kafka's configs gets no default: they
// are those of a topic, or of an existing log that is declared again.
func (s *LogSpec) applyMaxLag(l *Log, ps *problems) {
	switch {
	case s.MaxCompactionLag != nil:
		l.changeMaxLag(*s.MaxCompactionLag, ps)
		l.validateLags(ps)
	case s.KafkaConfigs == nil:
		l.SetMaxCompactionLag(l.defaultMaxLag())
	}
}

// applyLags changes the longest compaction lag. It compares that with the least one only if either has changed,
// because a stored log may have them in the wrong order. least is the log's CompactionLag before the patch.
func (p *LogPatch) applyLags(l *Log, least time.Duration, ps *problems) {
	most := l.MaxCompactionLag()
	if p.MaxCompactionLag != nil {
		l.changeMaxLag(*p.MaxCompactionLag, ps)
	}
	if l.CompactionLag != least || l.MaxCompactionLag() != most {
		l.validateLags(ps)
	}
}

func (l *Log) changeMaxLag(to Duration, ps *problems) {
	const path = "max_compaction_lag"
	switch lag := time.Duration(to); {
	case lag == 0, lag == l.MaxCompactionLag(): // a Kafka client may have stored a shorter one than the minimum
		l.SetMaxCompactionLag(lag)
	case l.Keep != KeepNewest:
		ps.add(path, "does not apply with keep %q: leave it out, or use keep %q", l.Keep, KeepNewest)
	case l.Storage == StorageMemory:
		ps.add(path, "%v must be 0s with storage %q, which has no files to erase", to, l.Storage)
	case lag < MinMaxCompactionLag || lag > MaxTTL:
		ps.add(path, "%v is not between %v and %v; 0s means no limit", to, Duration(MinMaxCompactionLag), Duration(MaxTTL))
	case lag%time.Millisecond != 0:
		ps.add(path, "%v is not a whole number of milliseconds", to)
	default:
		l.SetMaxCompactionLag(lag)
	}
}

func (l *Log) validateLags(ps *problems) {
	if most := l.MaxCompactionLag(); most > 0 && most < l.CompactionLag {
		ps.add("max_compaction_lag", "%v is below compaction_lag, which is %v: raise it, or set it to 0s for no limit",
			Duration(most), Duration(l.CompactionLag))
	}
}

// CompactRequest is the request body that compacts a cache or a queue.
type CompactRequest struct {
	ID string `json:"id,omitempty" pattern:"^[0-9a-f]{16}$" doc:"Continues the compaction with this id from an earlier response. Without it, a new one begins"`
}

// Values of [Compaction.State].
const (
	CompactionRunning = "running" // a shard's leader is still compacting
	CompactionWaiting = "waiting" // the leaders have finished, and a broker has yet to confirm its files
	CompactionHeld    = "held"    // it has ended, and a setting or a transaction keeps some deleted data
	CompactionErased  = "erased"  // no broker has any of the data that was deleted before it began
)

// Compaction is the progress of a requested compaction.
type Compaction struct {
	ID      string   `json:"id" doc:"Repeat the request with it while the state is running or waiting"`
	State   string   `json:"state" enum:"running,waiting,held,erased" doc:"Only erased means that the deleted data has left the brokers' files"`
	Reasons []string `json:"reasons,omitempty" doc:"The shards and brokers that keep it from being erased, and why"`
	Kept    Kept     `json:"kept" doc:"What stays in the log; zero while it is running"`
	Lost    []string `json:"lost,omitempty" doc:"Brokers whose directory lost/ may hold records of the log. Only an operator deletes those"`
}

// Kept counts what a compaction leaves in a log.
type Kept struct {
	Records     uint64 `json:"records" doc:"Keys of a cache, or unsettled messages and dead letters of a queue"`
	DeadLetters uint64 `json:"dead_letters" doc:"Counted once for each group"`
	Replies     uint64 `json:"replies" doc:"Replies to calls"`
	Tombstones  uint64 `json:"tombstones" doc:"Each has the name of a deleted key"`
	DedupIDs    uint64 `json:"dedup_ids"`
	Schedules   uint64 `json:"schedules"`
	LastRecords uint64 `json:"last_records" doc:"Last wills of connected clients"`
}

// Compact begins or continues the compaction of a cache or a queue, and returns its progress after at most a
// few seconds.
func (c *Client) Compact(ctx context.Context, tenant, namespace, name string, r CompactRequest) (Compaction, error) {
	return fetch[Compaction](ctx, c, http.MethodPost, c.Logs("log").one(tenant, namespace, name)+"/compact", 0, r)
}

// compactPause is the delay between the requests of [Client.CompactAndWait].
const compactPause = 100 * time.Millisecond

// CompactAndWait compacts a cache or a queue, and returns the last progress. The error is nil only if that has the
// state [CompactionErased].
//
// It waits for as long as the leaders work. It stops once the same obstacles, such as a broker that is down, have
// lasted for patience. The leaders continue after an error.
func (c *Client) CompactAndWait(ctx context.Context, tenant, namespace, name string, patience time.Duration) (Compaction, error) {
	var last Compaction
	for changed := time.Now(); ; {
		progress, err := c.Compact(ctx, tenant, namespace, name, CompactRequest{ID: last.ID})
		if err != nil && (last.ID == "" || !mayPass(err)) {
			return last, err
		}
		if err == nil {
			if len(progress.Reasons) == 0 || !slices.Equal(progress.Reasons, last.Reasons) {
				changed = time.Now()
			}
			last = progress
		}
		switch {
		case last.State == CompactionErased:
			return last, nil
		case last.State == CompactionHeld:
			return last, last.notErased(code.Conflict, name)
		case time.Since(changed) < patience && wait.Sleep(ctx, compactPause):
		case err != nil:
			return last, err
		default:
			return last, last.notErased(code.Unavailable, name)
		}
	}
}

// mayPass reports whether a request has failed on its way. A repeat after a leader's refusal would begin again.
func mayPass(err error) bool {
	return slices.Contains([]code.Code{code.Unavailable, code.Timeout, code.Overloaded, code.OutcomeUnknown}, code.From(err).Code)
}

func (c *Compaction) notErased(why code.Code, name string) error {
	return code.New(why, "deleted data of %s is still on the disks: %s", name, cmp.Or(strings.Join(c.Reasons, "; "), "the compaction is running"))
}
