// SPDX-License-Identifier: Apache-2.0

package main

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	// destructiveCommands lists arguments that each command must refuse, with | between the lists. Two
	// apostrophes stand for an empty argument. Standard input is empty too.
	destructiveCommands = map[string]string{
		"apply":                   "-f '' --yes | -f - --yes",
		"audit retention":         "--max-age '' --yes | --max-age 0s --yes | --max-entries 0 --yes",
		"cache delete":            "'' --yes | c --if-version 0 --yes",
		"cache update":            "'' --max-age 1s --yes | c --max-age '' --yes",
		"cluster down":            "--dir ''",
		"cluster wipe":            " | b1 --dir ''",
		"connection close":        "''",
		"consume":                 "q --group '' --ack --count 1 --wait 1s | q --group g --ack --count 0 --wait 1s | q --group g --ack --count 1 --key '' --wait 1s",
		"context delete":          "''",
		"deadletter discard":      "q g --yes | q g '' --yes | q '' --all --yes | q g --all=false --yes | q g --count 0 --yes | q g --key '' --yes | q g --prefix '' --yes | q g --pattern '' --yes | q g --header '' --yes | q g --error '' --yes",
		"deadletter redrive":      "q g | q g '' | q g --count 0 | q g --header '' | q g --error ''",
		"del":                     "c --yes | c '' --yes | c --prefix '' --yes | c --all=false --yes | c k --if-version '' | c k --if-version 0 | '' --all --yes | c --all --yes --context ''",
		"group delete":            "q '' --yes | '' g --yes",
		"group reset":             "q '' --yes",
		"group seek":              "q g '' --yes | q '' latest --yes | q g latest --shard '' --yes",
		"group update":            "q g --key '' --yes | q g --prefix '' --yes | q g --pattern '' --yes",
		"kafka-group delete":      "'' --yes | kg --namespace '' --yes",
		"kafka-group reset":       "kg '' --yes | '' latest --yes | kg latest --log '' --yes | kg latest --namespace '' --yes",
		"kafka-import finish":     "'' --yes",
		"kafka-transaction abort": "''",
		"key revoke":              "'' | app --tenant '' | /app | app --if-version 0",
		"log repair":              "'' --accept-loss",
		"move cancel":             "'' 0",
		"namespace delete":        "'' | acme/ | spare --tenant ''",
		"node invite revoke":      "''",
		"node recover":            "--data '' --force | --config '' --force",
		"node remove":             "''",
		"processor delete":        "'' --yes",
		"processor reset":         "'' --yes",
		"processor resume":        "'' --accept-loss --yes | c --shard '' --accept-loss --yes",
		"provider delete":         "'' | sso --tenant ''",
		"provider update":         "sso --map '' | '' --unblock ada",
		"queue cancel":            "q | q '' | q 0/2 --group ''",
		"queue delete":            "'' --yes | q --if-version 0 --yes",
		"queue purge":             "'' --yes | q --yes --address '' | q --yes --token ''",
		"queue reschedule":        "q '' --in 1h | q 0/2 --in 1h --group '' | q 0/2 --at ''",
		"queue update":            "'' --max-age 1s --yes | q --max-bytes '' --yes",
		"quota set":               "default | default --logs '' | '' --logs 0",
		"role delete":             "''",
		"role update":             "reader | reader --grant ''",
		"schedule delete":         "q '' | '' tick",
		"schema delete":           "'' --permanent --yes | subject --version 0 | subject --version '' | subject --namespace '' | subject --registry ''",
		"shard drop":              "'' --yes",
		"shard promote":           "'' --force | s '' --force | s 0 --node '' --force",
		"signing-key revoke":      "''",
		"standby forget":          "''",
		"standby promote":         "--data '' --force",
		"standby resync":          "--data ''",
		"stream cursor-delete":    "s '' --yes",
		"stream cursor-skip-lost": "s '' | '' ''",
		"stream delete":           "'' --yes | /s --yes | default/ --yes | s --if-version '' --yes | s --if-version 0 --yes | s --context '' --yes",
		"stream update":           "'' --max-age 1s --yes | s --keep '' --yes",
		"tenant delete":           "''",
		"tier accept-loss":        "'' --yes | s --object '' --yes",
		"tier prune":              "'' --yes --accept-loss",
		"touch":                   "c '' --ttl 1h | c k --ttl ''",
		"trim":                    "s --yes | s --before '' --yes | '' --before latest --yes | s --before latest --shard '' --yes",
		"work":                    "q --group '' --count 1 -- true | q --group g --count 1 -- ''",
	}

	// otherVerbs are the last words of the commands that delete, skip, ack and revoke nothing, or take no selection.
	otherVerbs = strings.Fields(`add attach backup broker call cert chaos check claim clock compact config confirm console
		controlplane create cursors demo disk drain dump export failover fanout fetch find finish freeze gateway get handle
		heal import incr info inspect invite keys kill lag latency link list lock log-level lose-packets move off on orphans
		partition pause peek print probe profile pub push put raise rebalance register registry relay replay reply restore
		resume rotate run schema serve set show silence slow-lookups standby start status stop storage sub sweep token
		top up usage use verify version wait watch`)
	// otherCommands are like those, but share their last word with a destructive command.
	otherCommands = []string{"bench work", "key update", "schedule update", "tier recover"}
)

var emptyTarget = regexp.MustCompile(`--(config|data|dir|node) ''`)

func TestEmptyArgumentOfACommandSelectsNothing(t *testing.T) {
	t.Parallel()
	n := newStockedNode(t)
	for _, command := range slices.Sorted(maps.Keys(destructiveCommands)) {
		for arguments := range strings.SplitSeq(destructiveCommands[command], "|") {
			args := strings.Fields(command + " " + arguments)
			for i := range args {
				args[i] = strings.ReplaceAll(args[i], "''", "")
			}
			got := n.shell.Run(t.Context(), args...)
			// This node has no target for some commands, so only a usage error shows that they do not take their default.
			tookDefault := emptyTarget.MatchString(arguments) && got.Code != 2
			if got.Code == 0 || tookDefault || strings.Contains(got.Err, "unknown flag") {
				t.Errorf("margay %s %s: got %+v, want a refusal", command, arguments, got)
				n = newStockedNode(t) // later commands must not be refused merely because this one has deleted their target
			}
		}
		n.wantIntact(command)
	}
	n.ok("schema", "show", "subject")
}

func TestEveryDestructiveCommandIsTriedWithEmptyArguments(t *testing.T) {
	names, err := os.ReadFile("../internal/cli/testdata/names.txt") // another test compares it with the tree of commands
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(names)) {
		path, _, _ := strings.Cut(line, ":")
		command, isCommand := strings.CutPrefix(path, "margay ")
		isParent := strings.Contains(string(names), "\n"+path+" ")
		if !isCommand || isParent || destructiveCommands[command] != "" || slices.Contains(otherCommands, command) {
			continue
		}
		if verb := command[strings.LastIndex(command, " ")+1:]; !slices.Contains(otherVerbs, verb) {
			t.Errorf("add %q to destructiveCommands, or else its verb to otherVerbs", command)
		}
	}
}
