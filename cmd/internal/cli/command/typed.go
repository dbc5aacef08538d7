// SPDX-License-Identifier: Apache-2.0

package command

import (
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"margay.dev/cmd/internal/arg"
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
func (a *App) ExpandPaths(flags *pflag.FlagSet) {
	for _, name := range pathFlags {
		if f := flags.Lookup(name); f != nil && f.Value.Type() == "string" {
			_ = f.Value.Set(arg.Path(f.Value.String(), a.Getenv("HOME"))) // a string flag accepts any value
		}
	}
}

// ParseStart parses a position in a log, and reports a time zone that had to be assumed.
func (a *App) ParseStart(s string) (control.Start, error) {
	start, err := control.ParseStart(s, time.Now())
	if start.ZoneAssumed {
		a.WarnZone(s, start.Time)
	}
	return start, err
}

// WarnZone reports the time zone that was assumed for a typed time.
func (a *App) WarnZone(typed string, t time.Time) {
	a.Warn("%q has no time zone; assuming %s (%s)", typed, t.Format("MST"), t.Format(time.RFC3339))
}

// FormatSize formats a size exactly, in the binary or decimal unit that is shortest to write.
func FormatSize(n int64) string {
	best := control.FormatBytes(n)
	for unit, prefix := int64(1e6), "MGT"; prefix != ""; unit, prefix = unit*1000, prefix[1:] {
		s := strconv.FormatFloat(float64(n)/float64(unit), 'f', -1, 64) + prefix[:1] + "B"
		if n >= unit && n%(unit/100) == 0 && len(s) < len(best) {
			best = s
		}
	}
	return best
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
