// SPDX-License-Identifier: Apache-2.0

package publish

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/registries"
	"margay.dev/cmd/internal/exit"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Flags describe the records of pub, push and call. Each command defines those that it has.
type Flags struct {
	Key     string
	Headers []string
	Lines   bool
	Input   LineFlags
	KeyFrom string
	Ack     string
	Delay   command.Duration
	TTL     command.Duration

	ShardKey  string
	DedupID   string
	IfVersion ExpectedVersion
}

// Recipe builds a record from a value, according to the flags.
type Recipe struct {
	key     []byte
	keyFrom keyFunc
	headers []client.Header
	delay   time.Duration
	ttl     time.Duration

	Priority uint8
	shardKey []byte
	dedupID  string
	options  []client.RecordOption

	keys, values *registries.Encoder // may be nil
}

// NewRecipe checks the flags, and returns their recipe. given reports whether a flag was given.
func (src *Source) NewRecipe(f *Flags, given func(flag string) bool) (*Recipe, error) {
	r := &Recipe{delay: time.Duration(f.Delay), ttl: time.Duration(f.TTL), dedupID: f.DedupID, keys: src.encoders.Keys, values: src.encoders.Values}
	if r.keys != nil && !given("key") && f.KeyFrom == "" {
		return nil, exit.Misuse("--key-schema requires --key or --key-from")
	}
	if err := f.once(r, given); err != nil {
		return nil, err
	}
	if given("key") {
		if f.KeyFrom != "" {
			return nil, exit.Misuse("--key and --key-from cannot be used together")
		}
		r.key = []byte(f.Key) // --key "" is an empty key, which is not "no key"
	}
	var err error
	if f.KeyFrom != "" {
		if r.keyFrom, err = parseKeyFrom(f.KeyFrom); err != nil {
			return nil, exit.Misuse("--key-from: %w", err)
		}
	}
	if r.headers, err = ParseHeaders(f.Headers...); err != nil {
		return nil, err
	}
	if given("ttl") && r.ttl == 0 {
		r.options = append(r.options, client.NoTTL())
	}
	if r.ttl > 0 && r.ttl <= r.delay {
		return nil, exit.Misuse("--ttl %v must be longer than --delay %v, or the record expires before it is delivered", &f.TTL, &f.Delay)
	}
	return r, nil
}

// ParseHeaders parses values of --header. It splits NAME=VALUE at the first "=". An empty value is a
// value; an empty name is refused.
func ParseHeaders(given ...string) (headers []client.Header, _ error) {
	for _, text := range given {
		name, value, ok := strings.Cut(text, "=")
		if !ok || name == "" {
			return nil, exit.Misuse("--header: header %q: want NAME=VALUE", text)
		}
		headers = append(headers, client.Header{Key: name, Value: []byte(value)})
	}
	return headers, nil
}

// once applies the flags that concern a single record.
func (f *Flags) once(r *Recipe, given func(flag string) bool) error {
	for _, flag := range []string{"dedup-id", "if-version"} {
		if f.Lines && given(flag) {
			return exit.Misuse("--%s applies to one record and cannot be used with --lines", flag)
		}
	}
	if given("shard-key") {
		r.shardKey = []byte(f.ShardKey)
	}
	if given("dedup-id") && f.DedupID == "" {
		return exit.Misuse("--dedup-id is empty")
	}
	if given("if-version") {
		if !given("key") && f.KeyFrom == "" {
			return exit.Misuse("--if-version requires --key or --key-from")
		}
		r.options = append(r.options, f.IfVersion.Condition())
	}
	return nil
}

// Record builds the record for a value, and encodes its key and value if they have schemas.
func (r *Recipe) Record(value []byte) (rec client.Record, err error) {
	if value, err = r.values.Text(value); err != nil {
		return rec, err
	}
	rec = client.Record{
		Key: r.key, Value: value, Headers: r.headers, Delay: r.delay, TTL: r.ttl, Priority: r.Priority,
		ShardKey: r.shardKey, DedupID: r.dedupID,
	}.With(r.options...)
	if r.keyFrom != nil { // it reads the JSON, so encoding comes later
		if rec.Key, err = r.keyFrom(value); err != nil {
			return rec, code.New(code.BadRequest, "--key-from %w", err)
		}
	}
	if rec.Key, err = r.keys.Key(rec.Key); err != nil {
		return rec, err
	}
	rec.Value, err = r.values.Value(value)
	return rec, err
}

// OneSource requires exactly one source of values.
func (f *Flags) OneSource(args []string, terminal bool) error {
	if f.Lines && len(args) == 2 {
		return exit.Misuse("VALUE and --lines cannot be used together")
	}
	if len(args) == 1 && !f.Lines && terminal {
		return exit.Misuse("no value: give VALUE, pipe one in, or use --lines")
	}
	return f.Input.Check(f.Lines)
}

// OneValue returns the second argument, or standard input unchanged, including a final newline.
func (src *Source) OneValue(args []string) ([]byte, error) {
	if len(args) == 2 {
		return []byte(args[1]), nil
	}
	value, err := io.ReadAll(io.LimitReader(src.term.Streams.In, batch.MaxRecord+1))
	if err != nil {
		return nil, fmt.Errorf("read standard input: %w", err)
	}
	if len(value) > batch.MaxRecord {
		return nil, code.New(code.TooLarge, "standard input: more than %d bytes for one record", batch.MaxRecord)
	}
	return value, nil
}

// GenerationHelp ends the help of --if-version.
const GenerationHelp = "; VERSION@GENERATION also fails if a failover lost that record"

// ExpectedVersion is the value of --if-version.
type ExpectedVersion struct{ version, generation uint64 }

// Type names the flag's value in help.
func (v *ExpectedVersion) Type() string { return "uint64" }

func (v *ExpectedVersion) String() string { return strconv.FormatUint(v.version, 10) }

// Set parses VERSION or VERSION@GENERATION.
func (v *ExpectedVersion) Set(text string) (err error) {
	*v = ExpectedVersion{}
	version, generation, both := strings.Cut(text, "@")
	if v.version, err = strconv.ParseUint(version, 0, 64); err != nil || !both {
		return err
	}
	if v.generation, err = strconv.ParseUint(generation, 10, 64); err != nil || v.generation == 0 {
		return errors.New("want a generation of at least 1 after @")
	}
	return nil
}

// Condition returns the condition that the key has this version.
func (v *ExpectedVersion) Condition() client.Condition {
	return client.IfVersionOf(v.version, v.generation)
}
