// SPDX-License-Identifier: Apache-2.0

package command

import (
	"strings"

	"github.com/spf13/pflag"

	"margay.dev/internal/userinput"
	"margay.dev/wire/control"
)

// keyword wraps a flag so that its fixed values are accepted in any case, and with _ for -.
type keyword struct {
	pflag.Value
	words []string
}

func (k keyword) Set(s string) error {
	parts := strings.Split(s, ",")
	for i, part := range parts {
		for _, word := range k.words {
			if strings.EqualFold(strings.ReplaceAll(strings.TrimSpace(part), "_", "-"), word) {
				parts[i] = word
			}
		}
	}
	return k.Value.Set(strings.Join(parts, ","))
}

// pathFlags are the flags that name a file or directory, in every command that has them.
var pathFlags = []string{"ca", "config", "context", "context-out", "key-out", "issuer-ca", "dir", "out", "profile"}

// ExpandPaths expands a leading ~ in pathFlags.
func (p *Process) ExpandPaths(flags *pflag.FlagSet) {
	for _, name := range pathFlags {
		if f := flags.Lookup(name); f != nil && f.Value.Type() == "string" {
			_ = f.Value.Set(userinput.ExpandHome(f.Value.String(), p.Getenv("HOME"))) // a string flag accepts any value
		}
	}
}

// ByteSize is a size as a flag.
type ByteSize int64

func (b *ByteSize) String() string { return control.FormatBytes(int64(*b)) }

// Type implements [pflag.Value].
func (b *ByteSize) Type() string { return "size" }

// Set implements [pflag.Value].
func (b *ByteSize) Set(s string) error {
	n, err := control.ParseBytes(s)
	if err != nil {
		return err
	}
	*b = ByteSize(n)
	return nil
}

// Duration is a span of time as a flag, in the notation of the REST documents: also in days.
type Duration control.Duration

// String returns "" for zero, which the help would otherwise show as a default.
func (d *Duration) String() string {
	if *d == 0 {
		return ""
	}
	return control.Duration(*d).String()
}

// Type implements [pflag.Value].
func (d *Duration) Type() string { return "duration" }

// Set implements [pflag.Value].
func (d *Duration) Set(s string) error {
	v, err := control.ParseDuration(s)
	if err != nil {
		return err
	}
	*d = Duration(v)
	return nil
}

// durations is a flag that holds a list of durations.
type durations []control.Duration

func (d *durations) String() string {
	words := make([]string, len(*d))
	for i, x := range *d {
		words[i] = x.String()
	}
	return strings.Join(words, ",")
}

func (d *durations) Type() string { return "durations" }

func (d *durations) Set(s string) error {
	var all durations
	for word := range strings.SplitSeq(s, ",") {
		x, err := control.ParseDuration(strings.TrimSpace(word))
		if err != nil {
			return err
		}
		all = append(all, control.Duration(x))
	}
	*d = all
	return nil
}
