// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// This file decides when the format version rises. That cannot be undone, and takes three steps:
//
//  1. Every broker registers its range of versions, and reports those of the instances.
//  2. When an operator asks, a commit announces a version that all support. From then on the catalog refuses
//     a process without it.
//  3. Every broker closes the connections of clients without that version, records it in its data
//     directory, and reports that. A second commit then permits its use.
//
// Without step 3, a follower could store a new leader's batches in a directory that a release without the
// version still opens, and that release would take them for damage.

// formatLimit is the highest version that one process allows.
type formatLimit struct {
	control.FormatHolder
	max    control.Format
	held   bool // the process has max_format set
	absent bool // the process is not heard from, and may allow more once it is
}

func limitOf(name string, r control.FormatRange) formatLimit {
	reason := fmt.Sprintf("runs a release that supports up to version %d: upgrade it", r.Max)
	if r.Held {
		reason = fmt.Sprintf("has max_format set to %d", r.Max)
	}
	return formatLimit{Name: name, Reason: reason, max: r.Max, held: r.Held}
}

// formatView is the input of the rules.
type formatView struct {
	st   *store.State
	live fleet
	own  control.FormatRange // format versions that this instance supports
}

// absentLimit is the limit of a process that is not heard from. It could not record a version, and may be about
// to return to another release.
func (v formatView) absentLimit(name, reason string) formatLimit {
	return formatLimit{Name: name, Reason: reason, max: v.st.Format, absent: true}
}

func (v formatView) brokerLimit(n store.Node) formatLimit {
	r, up := v.live[n.ID]
	switch {
	case up:
		return limitOf(n.ID, r.Formats)
	case n.Incarnation.StartID == "":
		return v.absentLimit(n.ID, "has not registered: start or remove it")
	case n.Formats.Held && n.Formats.Max == v.st.Format: // a lower limit is from before a migration
		return limitOf(n.ID, n.Formats)
	}
	return v.absentLimit(n.ID, "is down: start or remove it")
}

func (v formatView) instanceLimit(in brokerapi.Instance) formatLimit {
	if !in.Responded {
		return v.absentLimit(in.URL, "has not responded: start it, or remove it from the brokers' settings")
	}
	return limitOf(in.URL, in.Formats)
}

// limits returns the lowest limit of each process, in order of name.
func (v formatView) limits() []formatLimit {
	byName := map[string]formatLimit{}
	add := func(l formatLimit) {
		if have, ok := byName[l.Name]; !ok || l.max < have.max {
			byName[l.Name] = l
		}
	}
	for _, n := range v.st.NodeList() {
		add(v.brokerLimit(v.st.Nodes[n.ID]))
		if v.st.Joined() { // each instance runs in a broker's process
			continue
		}
		for _, in := range v.live[n.ID].Instances {
			add(v.instanceLimit(in))
		}
	}
	limits := slices.SortedFunc(maps.Values(byName), func(a, b formatLimit) int { return cmp.Compare(a.Name, b.Name) })
	if !slices.ContainsFunc(limits, func(l formatLimit) bool { return l.max <= v.own.Max }) {
		limits = append(limits, limitOf("this control plane instance", v.own)) // no broker has named it yet
	}
	return limits
}

// goal returns the version that the cluster rises to without an operator.
func (v formatView) goal() control.Format {
	goal := control.FormatMinimum
	// A catalog that was lost or rolled back may have forgotten a rise. The logs can already hold that
	// version's entries, so backups and registrations must not pass for an earlier one.
	for _, r := range v.live {
		goal = max(goal, r.RecordedFormat)
	}
	return goal
}

// common returns the highest version, up to the goal, that every process allows.
func (v formatView) common() control.Format {
	common := min(v.own.Max, v.goal())
	for _, l := range v.limits() {
		common = min(common, l.max)
	}
	return common
}

// unrecorded returns the brokers that have yet to take step 3.
func (v formatView) unrecorded() (holders []control.FormatHolder) {
	for _, n := range v.st.NodeList() {
		if v.live[n.ID].RecordedFormat < v.st.NextFormat {
			reason := fmt.Sprintf("has yet to record version %d in its data directory", v.st.NextFormat)
			if _, up := v.live[n.ID]; !up {
				reason = fmt.Sprintf("is down: start it with a release that supports version %d, or remove it", v.st.NextFormat)
			}
			holders = append(holders, control.FormatHolder{Name: n.ID, Reason: reason})
		}
	}
	return holders
}

// decide returns the version and the next version that the catalog should have.
func (v formatView) decide() (version, next control.Format) {
	st := v.st
	switch {
	case st.Format < control.FormatMinimum: // it was lost or rolled back under running brokers, which have the version
		return control.FormatMinimum, 0
	case st.NextFormat != 0 && len(v.unrecorded()) > 0:
		return st.Format, st.NextFormat
	case st.NextFormat != 0:
		return st.NextFormat, 0
	case st.Format >= min(v.own.Max, v.goal()): // the usual case, which must cost little
		return st.Format, 0
	}
	if common := v.common(); common > st.Format {
		return st.Format, common
	}
	return st.Format, 0
}

// clientLimits returns a limit for each broker that serves clients of release 0.14. A report from before the
// operator asked may list clients that have left, so the broker must be heard from again.
func clientLimits(reports fleet, asked time.Time) (limits []formatLimit) {
	for _, name := range slices.Sorted(maps.Keys(reports)) {
		r := reports[name]
		if len(r.OlderClients) == 0 || asked.Sub(r.received) >= brokerapi.HeartbeatLife {
			continue
		}
		reason := "serves clients or gateways of an earlier release, which you must upgrade or stop: " + strings.Join(r.OlderClients, ", ")
		limits = append(limits, formatLimit{Name: name, Reason: reason, max: control.FormatSharedIDs - 1, absent: r.received.Before(asked)})
	}
	return limits
}

// standbyLimits returns the limit of each listed standby. A silent one may have returned to another release.
// It does not count as absent, because a wait of seconds will not end a silence of a minute.
func standbyLimits(st *store.State, heard map[string]heardReport, now time.Time) (limits []formatLimit) {
	for _, s := range standbysOf(st, heard, now) {
		supported := max(st.Standbys.Of("")[s.Name].Spec.MaxFormat, control.FormatMinimum)
		l := limitOf("standby "+s.Name, control.FormatRange{Max: supported})
		if s.State == control.StandbySilent {
			l.Reason, l.max = troubleOf(s, now), st.Format
		}
		limits = append(limits, l)
	}
	return limits
}

// checkRise returns nil if every process allows a version, and so do the limits of the clients and standbys.
// Those do not delay a rise without an operator, whose version the logs may already hold.
func (v formatView) checkRise(version control.Format, readers []formatLimit) error {
	err := checkLimits(append(v.limits(), readers...), v.st.Format, version)
	if err == nil && len(v.st.Nodes) == 0 {
		return code.New(code.Unavailable, "raise the format version to %d: no broker has registered", version)
	}
	return err
}

// checkLimits returns an error that names the limits below a version, if there are any. Its code is
// [code.Unavailable] if their processes only have to be heard from.
func checkLimits(limits []formatLimit, have, version control.Format) error {
	var holders []control.FormatHolder
	kind := code.Unavailable
	for _, l := range limits {
		if l.max >= version {
			continue
		}
		holders = append(holders, l.FormatHolder)
		if !l.absent {
			kind = code.Unsupported
		}
	}
	if len(holders) == 0 {
		return nil
	}
	return code.New(kind, "raise the format version from %d to %d: %s", have, version, holdersText(holders))
}

func holdersText(holders []control.FormatHolder) string {
	causes := make([]string, len(holders))
	for i, h := range holders {
		causes[i] = h.Name + " " + h.Reason
	}
	return strings.Join(causes, "; ")
}

// status describes the version, and the processes that hold it back.
func (v formatView) status() control.StatusFormat {
	s := control.NewStatusFormat(v.st.Format, v.st.NextFormat)
	s.Supported = max(s.Supported, v.own.Max)
	switch {
	case s.Version >= s.Supported:
	case v.st.NextFormat != 0:
		s.HeldBy = v.unrecorded()
	default:
		// A process that is old or down delays nothing unless a rise is due.
		goal := v.goal()
		for _, l := range v.limits() {
			if l.held || max(l.max, s.Version) < goal {
				s.HeldBy = append(s.HeldBy, l.FormatHolder)
			}
		}
	}
	return s
}
