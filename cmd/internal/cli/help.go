// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
)

// helpGroups arranges the top-level commands by task. The rest appear as additional commands.
var helpGroups = []struct{ title, commands string }{
	{"Run Margay:", "demo serve cluster broker controlplane cert config"},
	{"Publish and subscribe (streams):", "stream pub sub trim"},
	{"Read and write keys (caches):", "cache put get del incr touch watch"},
	{"Distribute work (queues):", "queue push consume work group deadletter schedule"},
	{"Monitor and repair:", "status top usage lag probe node shard move event catalog tier connection kafka-group key-placement backup restore standby read-only log debug"},
	{"Manage tenants and access:", "tenant namespace key role provider token signing-key ca quota audit export apply"},
	{"Measure and test:", "bench sim"},
}

// synonyms lists, by command name, the words that other systems use for it.
var synonyms = map[string]string{
	"pub": "publish produce send", "sub": "subscribe tail read", "put": "set", "del": "delete rm remove",
	"incr": "increment decr", "touch": "expire", "push": "enqueue", "call": "request rpc", "reply": "result", "consume": "pop pull dequeue receive",
	"stream": "topic topics", "cache": "kv bucket", "group": "consumers", "deadletter": "dlq", "schedule": "cron",
	"serve": "start run", "status": "health", "bench": "benchmark", "trim": "truncate", "usage": "du size",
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
	addSynonyms(root)
	// In "margay publish orders --key 1" the mistake is the command, not the flag.
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		if args := cmd.Flags().Args(); cmd.HasSubCommands() && len(args) > 0 {
			return command.Group(cmd, args)
		}
		return err
	})
}

func addSynonyms(cmd *cobra.Command) {
	cmd.SuggestFor = append(cmd.SuggestFor, strings.Fields(synonyms[cmd.Name()])...)
	for _, sub := range cmd.Commands() {
		addSynonyms(sub)
	}
}
