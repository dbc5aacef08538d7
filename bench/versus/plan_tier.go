// SPDX-License-Identifier: Apache-2.0

package main

import (
	"strconv"
	"strings"

	"margay.dev/bench/internal/systems"
	"margay.dev/bench/internal/table"
)

// tiering returns the rows of a tiered stream on three brokers.
func (p planner) tiering() []row {
	mib := 1024
	if p.quick {
		mib = 64
	}
	rows := []row{p.tierPublish("tier-publish", 128, mib/2), p.tierPublish("tier-publish-1k", 1024, mib), p.tierReplay(mib), p.tierMemory(mib), p.tierRebuild(mib)}
	for i := range rows {
		rows[i].slow = true
	}
	return rows
}

func (p planner) tierJob(mode string, mib int, args ...string) systems.Job {
	for setting := range strings.FieldsFuncSeq(p.tierSettings, func(r rune) bool { return r == ',' }) {
		args = append(args, "-set", "tier."+setting)
	}
	return p.Replicated(mode, append(args, "-mib", strconv.Itoa(mib))...)
}

func (p planner) tierNote() string {
	store := "a directory on the brokers' disk"
	if strings.Contains(p.tierSettings, "s3://") {
		store = "an S3 server"
	}
	return "The store is " + store + ". A segment is a 64th of the stream, and the brokers keep two."
}

func numbersOf(row string) func(name string) table.Operand {
	return func(name string) table.Operand { return table.Operand{Cell: row + "/" + mq, Extra: name} }
}

func (p planner) tierPublish(id string, size, mib int) row {
	number := numbersOf(id)
	return named(table.Row{
		ID: id, What: "Replicated publish to a tiered stream, " + table.Count(size) + " B, until all is uploaded", Note: p.tierNote(),
		Shown: []table.Shown{
			{System: "until all is acknowledged", Unit: "/s", Value: number("acknowledged_rate")},
			{System: "plain stream", Unit: "/s", Value: number("plain_rate")},
		},
		Claims: []table.Claim{{What: "relative to a plain stream", Of: []table.Operand{number("")}, Against: number("plain_rate"), AtLeast: 0.9}},
	}, numberCell(mq, "tiered stream", "tiered_rate", "/s", p.tierJob("tier-publish", mib, "-size", strconv.Itoa(size)), ""))
}

func (p planner) tierReplay(mib int) row {
	const id = "tier-replay"
	number := numbersOf(id)
	download := number("download_mb_per_second")
	return named(table.Row{
		ID: id, What: "First replay of a tiered stream of " + table.Count(mib) + " MiB", Note: p.tierNote(),
		Shown: []table.Shown{
			{System: "download of its objects", Unit: "MB/s", Value: download},
			{System: "replay of a plain stream", Unit: "MB/s", Value: number("plain_mb_per_second")},
		},
		Claims: []table.Claim{{What: "relative to the download", Of: []table.Operand{number("")}, Against: download, AtLeast: 0.7}},
	}, numberCell(mq, "replay", "cold_mb_per_second", "MB/s", p.tierJob("tier-replay", mib), ""))
}

func (p planner) tierMemory(mib int) row {
	// Both replays must fill the cache, or the row would measure its growth.
	r := bounded("tier-memory", "A leader's memory after a replay of a tiered stream of "+table.Count(mib)+" MiB, with a cache of 32 MiB",
		p.tierJob("tier-memory", mib, "-set", "tier.cache=32MiB"),
		bound{"rss_ratio", "relative to a tenth of the size", "times", 1.25},
		bound{"rss_bytes", "resident memory", "B", 0},
		bound{"tenth_rss_bytes", "at a tenth of the size", "B", 0})
	r.Note = p.tierNote()
	return r
}

func (p planner) tierRebuild(mib int) row {
	const id = "tier-rebuild"
	number := numbersOf(id)
	return named(table.Row{
		ID: id, What: "Rebuild a replica of a tiered stream of " + table.Count(mib) + " MiB", Note: p.tierNote(), Rounds: 1,
		Shown:  []table.Shown{{System: "the leader's files", Unit: "B", Value: number("local_bytes")}},
		Claims: []table.Claim{{What: "relative to the leader's files", Of: []table.Operand{number("")}, Against: number("local_bytes"), AtMost: 1.1}},
	}, numberCell(mq, "copied", "copied_bytes", "B", p.tierJob("tier-rebuild", mib), ""))
}
