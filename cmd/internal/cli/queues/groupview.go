// SPDX-License-Identifier: Apache-2.0

package queues

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/output"
	"margay.dev/controlplane/api"
	"margay.dev/wire/control"
)

func (a *app) listGroups(all []*client.GroupInfo) error {
	heading := []string{"GROUP", "READY", "IN FLIGHT", "DELAYED", "DEAD", "OLDEST", "CONSUMERS", "HELD UP"}
	filtered := slices.ContainsFunc(all, func(g *client.GroupInfo) bool { return g.Config.Filter != nil })
	if filtered {
		heading = append(heading, "FILTER")
	}
	temporary := slices.ContainsFunc(all, func(g *client.GroupInfo) bool { return g.Config.DeleteAfter > 0 })
	if temporary {
		heading = append(heading, "DELETE AFTER")
	}
	throttles := slices.ContainsFunc(all, func(g *client.GroupInfo) bool { return g.Config.Throttle != nil })
	if throttles {
		heading = append(heading, "THROTTLE")
	}
	list := a.NewListing()
	for _, g := range all {
		row := []string{
			g.Name, human.Estimate(g.Ready, g.Exact), human.Digits(g.InFlight), human.Estimate(g.Delayed, g.Exact), human.Digits(g.Dead), age(g.Oldest),
			strconv.Itoa(len(g.Consumers)), heldUp(g),
		}
		if filtered {
			row = append(row, filterCell(g.Config.Filter))
		}
		if temporary {
			row = append(row, deleteAfterWord(g.Config.DeleteAfter))
		}
		if throttles {
			row = append(row, g.Config.Throttle.String())
		}
		if err := list.Add(api.GroupDocument(g), g.Name, row); err != nil {
			return err
		}
	}
	return list.End(heading...)
}

func filterCell(f *client.KeyFilter) string {
	if f == nil {
		return "-"
	}
	return f.String()
}

// heldUp describes why a group is not delivering, and names the shards unless all are affected.
func heldUp(g *client.GroupInfo) string {
	where := map[string][]string{}
	var order []string
	for _, s := range api.GroupDocument(g).Shards {
		why := s.Held
		if why == "" && s.Throttled {
			why = "throttled"
		}
		if why != "" {
			if where[why] == nil {
				order = append(order, why)
			}
			where[why] = append(where[why], strconv.FormatUint(uint64(s.Shard), 10))
		}
	}
	if len(order) == 0 {
		return "-"
	}
	for i, why := range order {
		if len(where[why]) < len(g.Shards) {
			order[i] = why + " (shard " + strings.Join(where[why], ", ") + ")"
		}
	}
	return strings.Join(order, "; ")
}

func lostText(t *client.GroupTotals) string {
	if t.LostIsUpperBound {
		return fmt.Sprint("at most ", t.Lost)
	}
	return strconv.FormatUint(t.Lost, 10)
}

func age(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return control.Duration(max(time.Since(t), 0).Truncate(time.Second)).String()
}

// groupSummary is a group's settings in a line.
func groupSummary(g *client.GroupInfo) string {
	c := &g.Config
	words := []string{
		"ack wait " + control.Duration(c.AckWait).String(), attemptsWord(c.MaxAttempts) + " attempts", "backoff " + backoffWord(c.Backoff),
	}
	if c.OrderByKey {
		words = append(words, "ordered by key")
	}
	if c.Filter != nil {
		words = append(words, "only "+c.Filter.String())
	}
	if c.DeleteAfter > 0 {
		words = append(words, "deleted after "+deleteAfterWord(c.DeleteAfter)+" without a consumer")
	}
	if c.Throttle != nil {
		words = append(words, "throttled to "+c.Throttle.String())
	}
	if g.Paused {
		words = append(words, "paused")
	}
	return strings.Join(words, ", ")
}

func (a *app) printGroup(g *client.GroupInfo) error {
	if a.Format() != output.Text {
		return a.PrintOutcome(api.GroupDocument(g), g.Name, "")
	}
	c, t := &g.Config, &g.Totals
	expired := "settled"
	if c.DeadLetterExpired {
		expired = "dead letters"
	}
	rows := [][]string{
		{"group", g.Name},
		{"id", fmt.Sprintf("%016x", g.ID)},
		{"ack wait", control.Duration(c.AckWait).String()},
		{"attempts", attemptsWord(c.MaxAttempts)},
		{"backoff", backoffWord(c.Backoff)},
		{"order", c.Document().Order},
		{"fair keys", strconv.FormatBool(c.FairKeys)},
		{"priority age", control.Duration(c.PriorityAge).String()},
		{"expired are", expired},
		{"dead letters", strconv.Itoa(c.MaxDeadLetters) + " a shard at most"},
		{"ready", human.Estimate(g.Ready, g.Exact)},
		{"in flight", human.Digits(g.InFlight)},
		{"delayed", human.Estimate(g.Delayed, g.Exact)},
		{"dead", human.Digits(g.Dead)},
		{"oldest", age(g.Oldest)},
		{"held up", heldUp(g)},
		{"so far", fmt.Sprintf("%d acked, %d expired, %d cancelled, %s lost; %d dead letters, %d redriven, %d discarded; %d failed attempts",
			t.Acked, t.Expired, t.Cancelled, lostText(&g.Totals), t.DeadLettered, t.Redriven, t.Discarded, t.FailedAttempts)},
		{"created", g.Created.Local().Format(time.RFC3339)},
	}
	if c.Throttle != nil {
		rows = slices.Insert(rows, 2, []string{"throttle", c.Throttle.String()})
	}
	if c.DeleteAfter > 0 {
		rows = slices.Insert(rows, 2, []string{"delete after", deleteAfterWord(c.DeleteAfter) + " without a consumer"})
	}
	if c.Filter != nil {
		rows = slices.Insert(rows, 2, []string{"filter", c.Filter.String()})
	}
	for _, s := range g.Shards {
		rows = append(rows, []string{
			"shard " + strconv.FormatUint(uint64(s.Shard), 10),
			fmt.Sprintf("settled below %d, of offsets %d to %d (exclusive)", s.Next, s.Start, s.End),
		})
	}
	for _, c := range g.Consumers {
		name := c.Name
		if name == "" {
			name = "(no name)"
		}
		rows = append(rows, []string{"consumer", fmt.Sprintf("%s: %d in flight, %s", output.Show([]byte(name)), c.InFlight, roomText(c.Room))})
	}
	return a.Table(nil, rows)
}

func roomText(room bool) string {
	if room {
		return "room for more"
	}
	return "as much as it may"
}
