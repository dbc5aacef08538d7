// SPDX-License-Identifier: Apache-2.0

package schema

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/registries"
	"margay.dev/cmd/internal/exit"
	"margay.dev/internal/userinput"
	"margay.dev/schemas"
	"margay.dev/schemas/rest"
	"margay.dev/wire/code"
)

// maxSchemaFile allows for the longest schema in UTF-16.
const maxSchemaFile = 2*schemas.MaxText + 2

const schemaFileHelp = `FILE may be - for standard input. The format follows from the extension (.avsc or .proto) or else from
the text, unless that could be in either of the JSON formats.`

// schemaFileFlags describe the schema in a file.
type schemaFileFlags struct {
	format     string
	references []string
}

func (f *schemaFileFlags) define(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.format, "format", "", "avro, protobuf or json (JSON Schema)")
	cmd.Flags().StringArrayVar(&f.references, "reference", nil,
		"a type, import or $ref that another subject defines, as NAME=SUBJECT[:VERSION]; may be repeated")
	command.Complete(cmd, "format", "avro", "protobuf", "json")
}

// withFormatAdvice names --format in the refusal of a schema whose format was guessed.
func (f *schemaFileFlags) withFormatAdvice(err error, read schemas.Format) error {
	if f.format != "" || !errors.Is(err, code.BadRequest) {
		return err
	}
	return &exit.Error{Err: err, Do: fmt.Sprintf("correct the schema; if it is not %s, name its format with --format", read)}
}

func (a *app) schemaRegisterCommand() *cobra.Command {
	var f schemaFileFlags
	cmd := &cobra.Command{
		Use: "register SUBJECT FILE", Aliases: []string{"add"}, Short: "Register a schema as the next version of a subject",
		Long: `Register a schema, and print its version and id. If the subject already has an equal schema, nothing
changes. An invalid or incompatible schema is refused with exit code 4. Raw output is the id.

` + schemaFileHelp,
		Example: command.Examples("schema register", "orders-value order.avsc", "orders-value order.proto --reference money.proto=money:1"),
		Args:    cobra.ExactArgs(2), Annotations: command.Writes(),
	}
	f.define(cmd)
	return a.onRegistry(cmd, func(ctx context.Context, c *rest.Client, args []string) error {
		v, err := a.readSchema(ctx, c, args[1], &f)
		if err != nil {
			return err
		}
		format := v.Format
		if v, err = c.Register(ctx, args[0], v); err != nil {
			return f.withFormatAdvice(err, format)
		}
		text := fmt.Sprintf("%s version %d, id %d", a.Bold(args[0]), v.Version, v.ID)
		return a.PrintOutcome(viewVersion(v), fmt.Sprint(v.ID), text)
	})
}

func (a *app) schemaCheckCommand() *cobra.Command {
	var f schemaFileFlags
	cmd := &cobra.Command{
		Use: "check SUBJECT FILE", Short: "Check that a schema is compatible with a subject",
		Long: `Check a schema against the subject's versions and compatibility level, and change nothing. If it is
invalid or incompatible, the command gives the reasons and exits with code 4.

` + schemaFileHelp,
		Example: command.Examples("schema check", "orders-value order.avsc", "orders-value - --format json < order.json"),
		Args:    cobra.ExactArgs(2),
	}
	f.define(cmd)
	return a.onRegistry(cmd, func(ctx context.Context, c *rest.Client, args []string) error {
		v, err := a.readSchema(ctx, c, args[1], &f)
		if err != nil {
			return err
		}
		compatible, reasons, err := c.Check(ctx, args[0], v)
		if err != nil {
			return f.withFormatAdvice(err, v.Format)
		}
		if !compatible {
			return &exit.Error{
				Err:     code.New(code.Conflict, "subject %s: the schema is incompatible: %s", args[0], strings.Join(reasons, "; ")),
				Do:      "change the schema, or the subject's level with `margay schema config`",
				Details: map[string][]string{"reasons": reasons},
			}
		}
		// The verdict stands even if this lookup fails, as it may for a login that can only check.
		if _, err := c.Versions(ctx, args[0], false); errors.Is(err, code.NotFound) {
			a.Warn("warning: subject %s has no versions, so every valid schema is compatible; check its name", args[0])
		}
		return a.PrintOutcome(map[string]bool{"compatible": true}, "compatible", "the schema is compatible with "+a.Bold(args[0]))
	})
}

func (a *app) readSchema(ctx context.Context, c *rest.Client, file string, f *schemaFileFlags) (*rest.Version, error) {
	text, err := a.readSchemaFile(file)
	if err != nil {
		return nil, exit.Misuse("read the schema: %w", err)
	}
	v := &rest.Version{Schema: text, Format: guessFormat(file, text)}
	if f.format != "" {
		if v.Format, err = schemas.ParseFormat(f.format); err != nil {
			return nil, exit.Misuse("--format %.40q: want avro, protobuf or json", f.format)
		}
	}
	if v.Format == "" {
		return nil, unknownFormat(file, text)
	}
	for _, flag := range f.references {
		r, err := parseReference(flag)
		if err != nil {
			return nil, err
		}
		if r.Version == rest.Latest { // a stored reference must not move
			newest, err := c.Version(ctx, r.Subject, rest.Latest, false)
			if err != nil {
				return nil, registries.AboutSubject(r.Subject, err)
			}
			r.Version = newest.Version
		}
		v.References = append(v.References, r)
	}
	return v, nil
}

// readSchemaFile returns UTF-8 without a byte order mark, with LF at the ends of lines.
func (a *app) readSchemaFile(file string) (string, error) {
	in := a.Streams.In
	if file != "-" {
		f, err := os.Open(userinput.ExpandHome(file, a.Process.Getenv("HOME")))
		if err != nil {
			return "", err
		}
		defer f.Close() //nolint:errcheck // only read
		in = f
	}
	data, err := io.ReadAll(io.LimitReader(in, maxSchemaFile+1))
	if err != nil {
		return "", err
	}
	if len(data) > maxSchemaFile {
		return "", fmt.Errorf("%s is larger than the limit of %d bytes", file, schemas.MaxText)
	}
	decoded, err := userinput.DecodeText(data)
	if err != nil {
		return "", err
	}
	text := string(decoded)
	if strings.TrimSpace(text) == "" {
		return "", fmt.Errorf("%s is empty", file)
	}
	return strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(text), nil
}

var protobufStatement = regexp.MustCompile(`(?m)^\s*(syntax\s*=|edition\s*=|(message|enum)\s+\w+\s*\{)`)

// guessFormat returns "" if it is not sure. A wrong guess could pass, because JSON Schema ignores unknown
// keywords, and {"type": "string"} is valid in Avro too.
func guessFormat(file, text string) schemas.Format {
	switch strings.ToLower(filepath.Ext(file)) {
	case ".avsc":
		return schemas.Avro
	case ".proto":
		return schemas.Protobuf
	}
	var top map[string]any
	_ = json.Unmarshal([]byte(text), &top) // it stays nil for other text
	kind, _ := top["type"].(string)
	switch {
	case kind == "record", kind == "enum", kind == "fixed":
		return schemas.Avro
	case kind == "object", top["$schema"] != nil, top["properties"] != nil:
		return schemas.JSON
	case top == nil && protobufStatement.MatchString(text):
		return schemas.Protobuf
	}
	return ""
}

// unknownFormat names the fault in a file that was meant to be JSON, because --format would not help with that.
func unknownFormat(file, text string) error {
	syntax, invalid := errors.AsType[*json.SyntaxError](json.Unmarshal([]byte(text), new(any)))
	meantAsJSON := strings.EqualFold(filepath.Ext(file), ".json") || strings.HasPrefix(strings.TrimSpace(text), "{")
	if invalid && meantAsJSON {
		line := 1 + strings.Count(text[:min(int(syntax.Offset), len(text))], "\n")
		return exit.Misuse("%s is not valid JSON: line %d: %v", file, line, syntax)
	}
	return exit.Misuse("cannot tell the format of %s: give --format avro, protobuf or json", file)
}

// parseReference parses NAME=SUBJECT[:VERSION]. A name may be a URL, so the last = divides the two.
func parseReference(flag string) (schemas.Reference, error) {
	i := strings.LastIndexByte(flag, '=')
	if i < 1 {
		return schemas.Reference{}, exit.Misuse("--reference %.100q: want NAME=SUBJECT[:VERSION]", flag)
	}
	r := schemas.Reference{Name: flag[:i], Subject: flag[i+1:], Version: rest.Latest}
	if colon := strings.LastIndexByte(r.Subject, ':'); colon >= 0 {
		if version, err := strconv.Atoi(r.Subject[colon+1:]); err == nil && version > 0 {
			r.Subject, r.Version = r.Subject[:colon], version
		}
	}
	return r, registries.CheckSubject(r.Subject)
}
