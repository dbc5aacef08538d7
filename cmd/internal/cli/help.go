// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/exit"
	"margay.dev/internal/userinput"
)

// setupGroup is the title of the group that also holds cobra's commands, help and completion.
const setupGroup = "Set up the command line:"

// helpGroups arranges the top-level commands by task. Every command that is not hidden needs a group.
var helpGroups = []struct{ title, commands string }{
	{"Run Margay:", "demo serve cluster broker controlplane gateway cert config"},
	{"Publish and subscribe (streams):", "stream pub sub trim processor schema"},
	{"Read and write keys (caches):", "cache put get del incr touch watch lock"},
	{"Distribute work (queues):", "queue push call reply consume work group deadletter schedule outbox"},
	{"Monitor and repair:", "status top console usage lag probe node shard move event catalog format tier connection kafka-group kafka-transaction kafka-import key-placement backup restore standby read-only log debug"},
	{"Manage tenants and access:", "tenant namespace key role provider token signing-key ca quota audit export apply"},
	{"Measure performance:", "bench"},
	{setupGroup, "context version"},
}

// synonyms lists, by command name, the words that other systems use for it.
var synonyms = map[string]string{
	"pub": "publish produce send", "sub": "subscribe tail read", "put": "set", "del": "delete rm remove",
	"incr": "increment decr", "touch": "expire", "push": "enqueue", "call": "request rpc", "reply": "result", "consume": "pop pull dequeue receive",
	"stream": "topic topics", "cache": "kv bucket", "group": "consumers", "deadletter": "dlq", "schedule": "cron",
	"kafka-import": "migrate import mirror", "serve": "start run", "status": "health", "bench": "benchmark", "trim": "truncate", "usage": "du size", "schema": "registry subject",
	"create": "new", "info": "describe show get", "update": "edit alter set", "delete": "remove drop",
}

// organizeHelp groups the commands in the root's help and adds suggestions for unknown commands.
func organizeHelp(root *cobra.Command) {
	for _, g := range helpGroups {
		root.AddGroup(&cobra.Group{ID: g.title, Title: g.title})
		for _, cmd := range root.Commands() {
			if slices.Contains(strings.Fields(g.commands), cmd.Name()) {
				cmd.GroupID = g.title
			}
		}
	}
	root.SetHelpCommandGroupID(setupGroup)
	root.SetCompletionCommandGroupID(setupGroup)
	addSynonyms(root)
	showSwitchesPlainly(root)
	// In "margay publish orders --key 1" the mistake is the command, not the flag.
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		if args := cmd.Flags().Args(); cmd.HasSubCommands() && len(args) > 0 {
			return command.Group(cmd, args)
		}
		return suggestFlag(cmd, err)
	})
}

// plainSwitch hides the method IsBoolFlag of a flag's value.
type plainSwitch struct{ pflag.Value }

// showSwitchesPlainly makes the help print --yes, where pflag would print --yes[=true|false].
func showSwitchesPlainly(root *cobra.Command) {
	usage := root.UsageFunc()
	root.SetUsageFunc(func(cmd *cobra.Command) error {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if f.Value.Type() == "bool" {
				f.Value = plainSwitch{f.Value}
			}
		})
		return usage(cmd)
	})
}

// flagSynonyms maps the flags of other systems to Margay's.
var flagSynonyms = map[string]string{
	"partitions": "shards", "partition": "shard", "replication-factor": "replicas", "retention": "max-age",
	"from-beginning": "from", "bootstrap-server": "address", "timezone": "zone", "force": "yes",
}

// suggestFlag adds the flag that was probably meant to the error for an unknown one.
func suggestFlag(cmd *cobra.Command, err error) error {
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok || unknown.GetSpecifiedShortnames() != "" {
		return err
	}
	var names []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(names, f.Name)
		}
	})
	typed := unknown.GetSpecifiedName()
	near := userinput.Nearest(cmp.Or(flagSynonyms[typed], typed), names)
	if near == "" {
		return err
	}
	return &exit.Error{Err: err, Do: fmt.Sprintf("did you mean --%s? See `%s --help`", near, cmd.CommandPath())}
}

func addSynonyms(cmd *cobra.Command) {
	cmd.SuggestFor = append(cmd.SuggestFor, strings.Fields(synonyms[cmd.Name()])...)
	for _, sub := range cmd.Commands() {
		addSynonyms(sub)
	}
}
