// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/output"
	"margay.dev/wire/control"
)

// This file reports a command's rise of the format version. It reads the version from token responses, which
// every key may request.

// formatFeature is a way in which a command line can raise the format version.
type formatFeature struct {
	command string // the start of its path, without "margay"
	flags   string // any of them; if empty, the command itself
	version control.Format
}

var formatFeatures = []formatFeature{
	{"call", "", control.FormatCalls},
	{"push", "keep-reply reply-from", control.FormatCalls},
	{"group", "key prefix pattern", control.FormatGroupFilters},
	{"consume", "key prefix pattern", control.FormatGroupFilters},
	{"work", "key prefix pattern", control.FormatGroupFilters},
	{"key", "scram", control.FormatLogins},
	{"key", "subject", control.FormatAltNames},
	{"read-only on", "", control.FormatStandby},
	{"provider", "audience-claim", control.FormatAudienceClaim},
	{"", "delete-after", control.FormatTemporaryGroups},
	{"group", "max-running rate burst key-max-running key-rate key-burst", control.FormatThrottles},
	{"", "unmatched", control.FormatUnmatched},
	{"", "reply-error", control.FormatErrorReplies},
	{"tier recover", "", control.NewestFormat()},
	{"apply", "", control.NewestFormat()},
}

// highestFormat returns the highest version to which a command line may raise the format, or 0.
func highestFormat(cmd *cobra.Command) (highest control.Format) {
	path := strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
	for _, f := range formatFeatures {
		used := f.flags == ""
		for flag := range strings.FieldsSeq(f.flags) {
			used = used || cmd.Flags().Changed(flag)
		}
		if used && strings.HasPrefix(path, f.command) {
			highest = max(highest, f.version)
		}
	}
	return highest
}

// noteFormat remembers the format version before a command that may raise it.
func (a *app) noteFormat(cmd *cobra.Command) {
	forPerson := a.Format() == output.Text || a.Streams.ErrTerminal
	highest := highestFormat(cmd)
	if !forPerson || highest == 0 {
		return
	}
	if version := a.currentFormat(cmd.Context()); version < highest {
		a.formatBefore = version
	}
}

// warnIfFormatRose runs after the command, even one that has failed or was interrupted.
func (a *app) warnIfFormatRose(ctx context.Context) {
	if a.formatBefore == 0 {
		return
	}
	version := a.currentFormat(context.WithoutCancel(ctx))
	if version <= max(a.formatBefore, control.FormatAutomatic) {
		return
	}
	release := "0.12"
	switch {
	case version == control.FormatCalls:
		release = "0.9"
	case version < control.FormatThrottles:
		release = "0.10"
	}
	a.Warn("warning: the format version rose to %d, which closes the way back to release %s; `margay event list` shows the cause", version, release)
}

// currentFormat returns 0 if the version is unknown. The command itself reports a target that does not work.
func (a *app) currentFormat(ctx context.Context) control.Format {
	t, err := a.conn.Target()
	if err != nil || t.Token != "" {
		return 0
	}
	c, err := a.conn.REST(t)
	if err != nil {
		return 0
	}
	defer c.Close()
	login, _ := c.Exchange(ctx) // zero after an error
	return login.Format
}
