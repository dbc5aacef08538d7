// SPDX-License-Identifier: Apache-2.0

package command

import (
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"margay.dev/internal/userinput"
	"margay.dev/wire/control"
)

// Given returns a pointer to value if the flag was given, and otherwise nil.
func Given[T any](flags *pflag.FlagSet, name string, value T) *T {
	if !flags.Changed(name) {
		return nil
	}
	return &value
}

// MoveKeysHelp is the help of --move-keys, in every command that can add shards.
const MoveKeysHelp = "consent to more shards: " + control.LossOfGrowth

// SettingFlags are the flags of a log's or a group's declared settings. The zero value has none.
type SettingFlags struct {
	defined []settingFlag
}

type settingFlag struct {
	control.Setting
	flag  *pflag.Flag
	value any // points to the parsed value
}

// Define adds a setting's flag. With showDefault, its help gives the default. An update has none, because
// omitted settings stay as they are.
func (f *SettingFlags) Define(cmd *cobra.Command, s control.Setting, showDefault bool) {
	flags, name, help := cmd.Flags(), s.Flag(), s.Help
	if valid := s.Range(); valid != "" {
		help += "; " + valid
	}
	if text := s.DefaultText(); showDefault && text != "" {
		help += " (default " + text + ")"
	}
	var value any
	switch s.Type {
	case control.SettingNumber:
		value = flags.Int64(name, 0, help)
	case control.SettingSwitch:
		value = flags.Bool(name, false, help)
	case control.SettingSize:
		value = flags.VarPF(new(ByteSize), name, "", help).Value
	case control.SettingDuration:
		value = flags.VarPF(new(Duration), name, "", help).Value
	case control.SettingDurations:
		value = flags.VarPF(new(durations), name, "", help).Value
	default:
		value = flags.String(name, "", help)
	}
	if s.Choices != nil {
		Complete(cmd, name, s.Choices...)
	}
	f.defined = append(f.defined, settingFlag{s, flags.Lookup(name), value})
}

// CopyTo stores the values of the given flags in a struct such as *[control.LogSpec], and returns the names of
// their settings.
func (f *SettingFlags) CopyTo(document any) (names []string) {
	for _, s := range f.defined {
		if s.flag.Changed {
			s.Set(document, s.value)
			names = append(names, s.Name)
		}
	}
	return names
}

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
	return (*control.Duration)(d).UnmarshalText([]byte(s))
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
