// SPDX-License-Identifier: Apache-2.0

package command

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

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
const MoveKeysHelp = "consent to more shards: a key's order does not hold across the change, and conditions, counters and " +
	"watches stop working"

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
