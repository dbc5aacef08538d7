// SPDX-License-Identifier: Apache-2.0

package registries

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"sync"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/cmd/internal/exit"
	"margay.dev/internal/userinput"
	"margay.dev/schemas"
	"margay.dev/schemas/rest"
	"margay.dev/wire/code"
)

// Schemas holds the encoders that the flags of one run select. They are set just before the command runs.
type Schemas struct {
	Keys   *Encoder // nil without --key-schema
	Values *Encoder // nil without --schema

	term       *terminal.Terminal
	registries *Opener
}

// NewSchemas returns a Schemas without encoders.
func NewSchemas(term *terminal.Terminal, registries *Opener) *Schemas {
	return &Schemas{term: term, registries: registries}
}

// Encoder encodes JSON with one version of a subject.
type Encoder struct {
	schema  *schemas.Schema
	version *rest.Version
	message string // message type of a Protobuf schema; "" for the first
	// earlier fetches the subject's other versions, newest first. Only an encoder of keys has it.
	earlier func() ([]*Encoder, error)
}

// Encodable gives --schema and --key-schema to a command whose first argument is a log. It returns cmd.
func (s *Schemas) Encodable(cmd *cobra.Command) *cobra.Command {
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
		if s.Values, err = s.newEncoder(cmd.Context(), args[0], *subject, *version); err != nil {
			return err
		}
		s.Values.message = *message
		return run(cmd, args)
	}
	return s.KeysEncodable(cmd)
}

// KeysEncodable is like [Schemas.Encodable] for --key-schema alone.
func (s *Schemas) KeysEncodable(cmd *cobra.Command) *cobra.Command {
	subject := cmd.Flags().String("key-schema", "", "encode each key with this subject: a new key with its newest schema, a stored key with any; a string needs no quotes")
	s.registries.AddFlags(cmd)
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if cmd.Flags().Changed("key-schema") {
			if s.Keys, err = s.newEncoder(cmd.Context(), args[0], *subject, rest.Latest); err != nil {
				return err
			}
			s.Keys.earlier = sync.OnceValues(func() ([]*Encoder, error) { return s.earlierEncoders(cmd.Context(), args[0], *subject) })
		}
		return run(cmd, args)
	}
	return cmd
}

func (s *Schemas) newEncoder(ctx context.Context, log, subject string, version int) (*Encoder, error) {
	if err := CheckSubject(subject); err != nil {
		return nil, err
	}
	registry, err := s.registries.ForLog(log)
	if err != nil {
		return nil, err
	}
	defer registry.Close()
	return loadEncoder(ctx, registry, subject, version, false)
}

// loadEncoder fetches a version. With deleted, that may be a soft-deleted one.
func loadEncoder(ctx context.Context, registry *rest.Client, subject string, version int, deleted bool) (_ *Encoder, err error) {
	e := &Encoder{}
	if e.version, err = registry.Version(ctx, subject, version, deleted); err != nil {
		return nil, AboutSubject(subject, err)
	}
	// An external registry's rules may demand that a field is encrypted.
	if len(e.version.RuleSet) > 0 {
		return nil, AboutSubject(subject, code.New(code.BadRequest, "the schema has rules, which margay does not apply"))
	}
	if e.schema, err = registry.Parse(ctx, e.version); err != nil {
		return nil, AboutSubject(subject, err)
	}
	return e, nil
}

func (e *Encoder) refusal(part string, err error) error {
	return code.New(code.BadRequest, "the %s does not fit version %d of %s: %w", part, e.version.Version, e.version.Subject, err)
}

// Text converts input that is to be encoded to UTF-8 without a byte order mark. If e is nil, it returns
// the input unchanged.
func (e *Encoder) Text(input []byte) ([]byte, error) {
	if e == nil {
		return input, nil
	}
	text, err := userinput.DecodeText(input)
	if err != nil {
		return nil, e.refusal("value", err)
	}
	return text, nil
}

// Value encodes a value. If e is nil, it returns the text unchanged.
func (e *Encoder) Value(text []byte) ([]byte, error) {
	if e == nil {
		return text, nil
	}
	data, err := e.schema.Encode(e.version.ID, e.message, text)
	if err != nil {
		return nil, e.refusal("value", err)
	}
	return data, nil
}

// Key is like [encoder.value], but takes a key that does not fit as JSON for a string.
func (e *Encoder) Key(text []byte) ([]byte, error) {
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

// EncodePair applies --key-schema and --schema to a cache's key and value.
func (s *Schemas) EncodePair(key, value []byte) (_, _ []byte, err error) {
	if key, err = s.Keys.Key(key); err != nil {
		return nil, nil, err
	}
	if value, err = s.Values.Text(value); err != nil {
		return nil, nil, err
	}
	value, err = s.Values.Value(value)
	return key, value, err
}

// earlierEncoders returns the versions of a subject other than that of s.Keys, newest first. They include the
// soft-deleted ones, whose keys are still stored.
func (s *Schemas) earlierEncoders(ctx context.Context, log, subject string) (all []*Encoder, _ error) {
	registry, err := s.registries.ForLog(log)
	if err != nil {
		return nil, err
	}
	defer registry.Close()
	versions, err := registry.Versions(ctx, subject, true)
	if err != nil {
		return nil, AboutSubject(subject, err)
	}
	for _, version := range slices.Backward(versions) {
		if version == s.Keys.version.Version {
			continue
		}
		e, err := loadEncoder(ctx, registry, subject, version, true)
		switch {
		case err == nil:
			all = append(all, e)
		case errors.Is(err, code.BadRequest), errors.Is(err, code.NotFound):
			s.term.Warn("warning: ignoring the keys of version %d: %v", version, err)
		default:
			return nil, err
		}
	}
	return all, nil
}

// Forms returns a key in each version that it fits, newest first.
func (e *Encoder) Forms(key string) (forms []string, _ error) {
	earlier, err := e.earlier()
	if err != nil {
		return nil, err
	}
	for _, version := range slices.Concat([]*Encoder{e}, earlier) {
		if form, err := version.Key([]byte(key)); err == nil && !slices.Contains(forms, string(form)) {
			forms = append(forms, string(form))
		}
	}
	if len(forms) == 0 {
		_, err = e.Key([]byte(key))
	}
	return forms, err
}
