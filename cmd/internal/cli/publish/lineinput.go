// SPDX-License-Identifier: Apache-2.0

package publish

import (
	"bytes"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/lines"
	"margay.dev/wire/code"
)

// LineFlags select how --lines reads standard input.
type LineFlags struct {
	raw, text  bool
	format     string
	skipHeader bool
}

var separators = map[string]rune{"csv": ',', "tsv": '\t', "csv-semicolon": ';'}

// DefineForRecords adds the flags of pub and push.
func (f *LineFlags) DefineForRecords(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.text, "text", false, "with --lines: accept any line ending, a byte order mark and UTF-16, and skip blank lines")
	cmd.Flags().BoolVar(&f.raw, "raw", false, `with --lines: split at \n and keep every other byte, without a warning`)
}

// DefineForPairs adds the flags of put.
func (f *LineFlags) DefineForPairs(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.raw, "raw", false, `with --lines: split at \n and keep every other byte`)
	cmd.Flags().StringVar(&f.format, "format", "", "with --lines: parse two columns with quoting, as csv, csv-semicolon or tsv")
	cmd.Flags().BoolVar(&f.skipHeader, "skip-header", false, "with --lines: ignore the first row")
	command.Complete(cmd, "format", "csv", "csv-semicolon", "tsv")
}

// Check refuses flags that contradict each other, or that need --lines.
func (f *LineFlags) Check(withLines bool) error {
	switch {
	case !withLines && *f != LineFlags{}:
		return exit.Misuse("flags that describe the input's lines require --lines")
	case f.raw && f.text:
		return exit.Misuse("--raw and --text cannot be used together")
	case f.raw && f.format != "":
		return exit.Misuse("--raw and --format cannot be used together")
	case f.format != "" && separators[f.format] == 0:
		return exit.Misuse("--format %q: want csv, csv-semicolon or tsv", f.format)
	}
	return nil
}

// recordLines returns the mode for pub and push, and a function to call with each line. JSON is
// text by definition. Other input is kept byte for byte, with one warning if it looks edited.
func (src *Source) recordLines(f *Flags) (lines.Mode, func(line []byte)) {
	mode := lines.Raw
	isJSON := src.encoders.Values != nil || strings.HasPrefix(f.KeyFrom, "json:")
	if f.Input.text || (!f.Input.raw && isJSON) {
		mode = lines.Text
	}
	quiet := f.Input.raw || mode != lines.Raw
	return mode, func(line []byte) {
		if found := lines.Artifact(line); !quiet && found != "" {
			quiet = true
			src.term.Warn("warning: the input has %s, which is stored as data; use --text to read it as text, or --raw to silence this warning", found)
		}
	}
}

// PairLines returns the mode for put, and a function that splits a line into key and value.
func (src *Source) PairLines(f *LineFlags) (lines.Mode, func(line []byte) (key, value []byte, err error)) {
	mode := lines.Text
	if f.raw {
		mode = lines.Raw
	} else if f.format != "" {
		mode = lines.Quoted
	}
	var quotes, spaces sync.Once
	header := f.skipHeader
	return mode, func(line []byte) (key, value []byte, err error) {
		if mode == lines.Quoted && string(line) == "sep="+string(separators[f.format]) { // Excel's hint
			return nil, nil, lines.ErrSkip
		}
		if header {
			header = false
			src.term.Warn("skipped the header %.100q; the first column is read as the key, the second as the value", line)
			return nil, nil, lines.ErrSkip
		}
		ok := true
		if mode == lines.Quoted {
			key, value, err = lines.Pair(line, separators[f.format])
		} else {
			key, value, ok = bytes.Cut(line, []byte{'\t'})
		}
		if !ok {
			err = code.New(code.BadRequest, "no tab in %.60q: want KEY<TAB>VALUE, or --format for CSV", line)
		}
		if err != nil || f.raw {
			return key, value, err
		}
		warn := func(once *sync.Once, what string) {
			once.Do(func() { src.term.Warn("warning: %.60q %s", line, what) })
		}
		if mode == lines.Text && src.encoders.Values == nil && (inQuotes(key) || inQuotes(value)) {
			warn(&quotes, "has quotes, which are stored as data; use --format tsv to parse them, or --raw to silence this warning")
		}
		if len(bytes.TrimSpace(key)) < len(key) || len(bytes.TrimSpace(value)) < len(value) {
			warn(&spaces, "has white space around the key or value, which is stored as data")
		}
		return key, value, nil
	}
}

func inQuotes(b []byte) bool { return len(b) >= 2 && b[0] == '"' && b[len(b)-1] == '"' }
