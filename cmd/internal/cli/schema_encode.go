// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"encoding/json"
	"sync"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/exit"
	"margay.dev/schemas"
	"margay.dev/schemas/rest"
	"margay.dev/wire/code"
)

// This file holds --schema and --key-schema, which encode JSON. They register nothing, so that a typo
// creates no version.

// encoder encodes JSON with one version of a subject.
type encoder struct {
	schema  *schemas.Schema
	version *rest.Version
	message string // message type of a Protobuf schema; "" for the first
	// earlier fetches the subject's other versions, newest first. Only an encoder of keys has it.
	earlier func() ([]*encoder, error)
}

// encodable gives --schema and --key-schema to a command whose first argument is a log. It returns cmd.
func (a *app) encodable(cmd *cobra.Command) *cobra.Command {
	flags := cmd.Flags()
	subject := flags.String("schema", "", "encode each value, which must be JSON, with the newest schema of this subject")
	version := flags.Int("schema-version", 0, "with --schema: use this version")
	message := flags.String("schema-message", "", "with --schema: the Protobuf message to use (default: the first)")
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		switch {
		case !flags.Changed("schema") && (flags.Changed("schema-version") || flags.Changed("schema-message")):
			return exit.Misuse("--schema-version and --schema-message require --schema")
		case !flags.Changed("schema"):
			return run(cmd, args)
		case !flags.Changed("schema-version"):
			*version = rest.Latest
		case *version < 1:
			return exit.Misuse("--schema-version %d: want at least 1", *version)
		}
		if a.values, err = a.newEncoder(cmd.Context(), args[0], *subject, *version); err != nil {
			return err
		}
		a.values.message = *message
		return run(cmd, args)
	}
	return a.keysEncodable(cmd)
}

// keysEncodable is like [app.encodable] for --key-schema alone.
func (a *app) keysEncodable(cmd *cobra.Command) *cobra.Command {
	subject := cmd.Flags().String("key-schema", "", "encode each key with this subject: a new key with its newest schema, a stored key with any; a string needs no quotes")
	a.registryFlags(cmd)
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if cmd.Flags().Changed("key-schema") {
			if a.keys, err = a.newEncoder(cmd.Context(), args[0], *subject, rest.Latest); err != nil {
				return err
			}
			a.keys.earlier = sync.OnceValues(func() ([]*encoder, error) { return a.earlierEncoders(cmd.Context(), args[0], *subject) })
		}
		return run(cmd, args)
	}
	return cmd
}

func (a *app) newEncoder(ctx context.Context, log, subject string, version int) (*encoder, error) {
	if err := checkSubject(subject); err != nil {
		return nil, err
	}
	registry, err := a.Registry(&a.registry, log)
	if err != nil {
		return nil, err
	}
	defer registry.Close()
	return loadEncoder(ctx, registry, subject, version, false)
}

// loadEncoder fetches a version. With deleted, that may be a soft-deleted one.
func loadEncoder(ctx context.Context, registry *rest.Client, subject string, version int, deleted bool) (_ *encoder, err error) {
	e := &encoder{}
	if e.version, err = registry.Version(ctx, subject, version, deleted); err != nil {
		return nil, aboutSubject(subject, err)
	}
	// An external registry's rules may demand that a field is encrypted.
	if len(e.version.RuleSet) > 0 {
		return nil, aboutSubject(subject, code.New(code.BadRequest, "the schema has rules, which margay does not apply"))
	}
	if e.schema, err = registry.Parse(ctx, e.version); err != nil {
		return nil, aboutSubject(subject, err)
	}
	return e, nil
}

func (e *encoder) refusal(part string, err error) error {
	return code.New(code.BadRequest, "the %s does not fit version %d of %s: %w", part, e.version.Version, e.version.Subject, err)
}

// text converts input that is to be encoded to UTF-8 without a byte order mark. If e is nil, it returns
// the input unchanged.
func (e *encoder) text(input []byte) ([]byte, error) {
	if e == nil {
		return input, nil
	}
	converted, err := schemas.FileText(input)
	if err != nil {
		return nil, e.refusal("value", err)
	}
	return []byte(converted), nil
}

// value encodes a value. If e is nil, it returns the text unchanged.
func (e *encoder) value(text []byte) ([]byte, error) {
	if e == nil {
		return text, nil
	}
	data, err := e.schema.Encode(e.version.ID, e.message, text)
	if err != nil {
		return nil, e.refusal("value", err)
	}
	return data, nil
}

// key is like [encoder.value], but takes a key that does not fit as JSON for a string.
func (e *encoder) key(text []byte) ([]byte, error) {
	if e == nil {
		return text, nil
	}
	data, err := e.schema.Encode(e.version.ID, "", text)
	if err == nil {
		return data, nil
	}
	if utf8.Valid(text) { // Marshal would replace other bytes
		quoted, _ := json.Marshal(string(text)) // a string always encodes
		if data, asString := e.schema.Encode(e.version.ID, "", quoted); asString == nil {
			return data, nil
		}
	}
	return nil, e.refusal("key", err)
}

// encodePair applies --key-schema and --schema to a cache's key and value.
func (a *app) encodePair(key, value []byte) (_, _ []byte, err error) {
	if key, err = a.keys.key(key); err != nil {
		return nil, nil, err
	}
	if value, err = a.values.text(value); err != nil {
		return nil, nil, err
	}
	value, err = a.values.value(value)
	return key, value, err
}
