// SPDX-License-Identifier: Apache-2.0

package rest

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"time"

	"margay.dev/wire/code"
)

const (
	modeImport = "IMPORT"
	// importPatience is how long an external registry may delay one request of an import with Retry-After.
	importPatience = 5 * time.Minute
)

// Imported reports what [Import] has done.
type Imported struct {
	Subjects  int `json:"subjects"`  // in the source
	Copied    int `json:"copied"`    // versions that were registered
	Unchanged int `json:"unchanged"` // versions that the target had
	Deleted   int `json:"deleted"`   // versions that were soft-deleted, as in the source
	// Failed gives the reason for each subject that is incomplete. The registry's own settings are under "".
	Failed map[string]string `json:"failed,omitempty"`
	// Unlisted, if not empty, is why the source may have subjects that it does not list.
	Unlisted string `json:"unlisted,omitempty"`
}

// Import copies a registry into another, with its ids, versions, GUIDs, soft deletes and settings. It only
// reads from, and can be repeated. It removes nothing that the source lacks, and changes no subject that is
// read-only in the target.
//
// At the end, Import lists the source's subjects and versions again, and reports those that the target lacks. If an
// external registry sends Retry-After, Import waits for up to five minutes for each request.
//
// If a registry refuses a subject, Import continues with the others. It returns an error only if it has to
// stop. Subjects may then be left in IMPORT mode, which the next run ends.
func Import(ctx context.Context, from, to *Client) (Imported, error) {
	from, to = from.patient(), to.patient()
	im := &importer{from: from, to: to, subjects: map[string]*subjectCopy{}}
	im.result.Failed = map[string]string{}
	names, err := from.Subjects(ctx, true)
	if err != nil {
		return im.result, err
	}
	im.result.Subjects = len(names)
	for _, name := range names {
		im.subjects[name] = &subjectCopy{name: name}
	}
	im.sourceMode, _, err = from.Setting(ctx, Mode, "")
	if isFatal(err) { // some registries have no modes
		return im.result, err
	}
	for _, name := range names {
		im.step(name, func(s *subjectCopy) error { return im.list(ctx, s) })
	}
	for _, name := range names {
		im.step(name, func(s *subjectCopy) error { return im.copyUpTo(ctx, s, len(s.versions)) })
	}
	// A version cannot be deleted before those that reference it.
	for _, v := range slices.Backward(im.deletions) {
		if im.stopped == nil { // also if a later version was refused
			im.note(v.subject, im.softDelete(ctx, im.subjects[v.subject], v.version))
		}
	}
	for _, name := range names {
		im.step(name, func(s *subjectCopy) error { return im.copyConfig(ctx, s) })
		im.note(name, im.restoreMode(ctx, im.subjects[name])) // also after a refusal
	}
	if im.stopped == nil {
		im.note("", im.copyConfig(ctx, &subjectCopy{}))
	}
	if im.stopped == nil {
		im.note("", im.compare(ctx))
	}
	return im.result, im.stopped
}

// patient returns a client that waits out a rate limit. Margay's registry has none, and sends Retry-After in an outage.
func (c *Client) patient() *Client {
	if c.cfg.Builtin {
		return c
	}
	return &Client{servers: c.servers, patience: importPatience}
}

type importer struct {
	from, to   *Client
	sourceMode string // mode of the whole registry
	subjects   map[string]*subjectCopy
	deletions  []subjectVersion // in the order of registration
	result     Imported
	stopped    error
}

type subjectVersion struct {
	subject string
	version int
}

// subjectCopy is the progress of one subject.
type subjectCopy struct {
	name           string
	versions, live []int  // in the source
	had, hadLive   []int  // in the target, before this run
	done           int    // how many of versions the target has
	copying        bool   // versions[done] waits for its references
	importing      bool   // this run has set IMPORT mode
	mode           string // the subject's own mode in the target, before this run
	readOnly       bool   // by that mode or the namespace's
}

func isReadOnly(mode string) bool { return strings.HasPrefix(mode, "READONLY") }

// isFatal reports whether an error would repeat for every subject.
func isFatal(err error) bool {
	return errors.Is(err, code.Unavailable) || errors.Is(err, code.OutcomeUnknown) || errors.Is(err, code.Unauthenticated)
}

// step runs do, unless the subject or the whole import has failed.
func (im *importer) step(name string, do func(*subjectCopy) error) {
	if im.stopped == nil && im.result.Failed[name] == "" {
		im.note(name, do(im.subjects[name]))
	}
}

func (im *importer) note(name string, err error) {
	switch {
	case err == nil || im.stopped != nil:
	case isFatal(err):
		im.stopped = err
	case im.result.Failed[name] == "":
		im.result.Failed[name] = briefError{err}.Error()
	}
}

func (im *importer) list(ctx context.Context, s *subjectCopy) error {
	var err error
	if s.versions, s.live, err = im.from.history(ctx, s.name); err != nil {
		return err
	}
	if s.had, s.hadLive, err = im.to.history(ctx, s.name); err != nil {
		return err
	}
	mode, own, err := im.to.Setting(ctx, Mode, s.name)
	if own {
		s.mode = mode
	}
	s.readOnly = isReadOnly(mode)
	return err
}

// copyUpTo copies a subject's first n versions in order.
func (im *importer) copyUpTo(ctx context.Context, s *subjectCopy, n int) error {
	if s.done >= n {
		return nil
	}
	if s.copying {
		return code.New(code.BadRequest, "the references of subject %q form a cycle", s.name)
	}
	s.copying = true
	defer func() { s.copying = false }()
	for ; s.done < n; s.done++ {
		number := s.versions[s.done]
		if err := im.copyVersion(ctx, s, number); err != nil {
			return code.New(code.From(err).Code, "version %d: %w", number, err)
		}
	}
	return nil
}

func (im *importer) copyVersion(ctx context.Context, s *subjectCopy, number int) error {
	v, err := im.from.Version(ctx, s.name, number, true)
	if err != nil {
		return err
	}
	if v.Subject != s.name && im.subjects[v.Subject] != nil {
		return code.New(code.Conflict, "the source returns a version of subject %q instead: register this subject by hand", v.Subject)
	}
	if err := im.copyReferences(ctx, v); err != nil {
		return err
	}
	present, err := im.isPresent(ctx, s, v)
	if err != nil {
		return err
	}
	if present {
		im.result.Unchanged++
	} else {
		if err := im.enterImport(ctx, s); err != nil {
			return err
		}
		v.Subject = ""
		if err := im.to.call(ctx, http.MethodPost, subjectPath(s.name)+"/versions", v, nil); err != nil {
			return err
		}
		im.result.Copied++
	}
	liveInTarget := !slices.Contains(s.had, number) || slices.Contains(s.hadLive, number)
	if liveInTarget && !slices.Contains(s.live, number) {
		im.deletions = append(im.deletions, subjectVersion{s.name, number})
	}
	return nil
}

func (im *importer) copyReferences(ctx context.Context, v *Version) error {
	for _, r := range v.References {
		referenced := im.subjects[r.Subject]
		if referenced == nil {
			continue // it is newer than the listing, and the target reports whether it has it
		}
		n := slices.Index(referenced.versions, r.Version) + 1
		if r.Version == Latest {
			n = len(referenced.versions)
		}
		if err := im.copyUpTo(ctx, referenced, n); err != nil {
			return code.New(code.From(err).Code, "reference to %q: %w", r.Subject, err)
		}
	}
	return nil
}

// isPresent reports whether the target has v. An equal id is not enough, because every registry counts from 1.
func (im *importer) isPresent(ctx context.Context, s *subjectCopy, v *Version) (bool, error) {
	if !slices.Contains(s.had, v.Version) {
		return false, nil
	}
	have, err := im.to.Version(ctx, s.name, v.Version, true)
	if err != nil {
		return false, err
	}
	if have.ID != v.ID {
		return false, code.New(code.Conflict, "the target has this version with id %d, and the source with id %d", have.ID, v.ID)
	}
	if len(v.RuleSet) > 0 && len(have.RuleSet) == 0 {
		return false, nil
	}
	if reflect.DeepEqual(have.source(), v.source()) {
		return true, nil
	}
	// The target returns an equal schema's text as it was first registered.
	theirs, err := im.from.Parse(ctx, v)
	if err != nil {
		return false, err
	}
	ours, err := im.to.Parse(ctx, have)
	return err == nil && ours.Fingerprint() == theirs.Fingerprint(), err
}

func (im *importer) enterImport(ctx context.Context, s *subjectCopy) error {
	if s.importing || s.name == "" {
		return nil
	}
	// IMPORT would override that mode, and an interrupted run could not bring it back.
	if s.readOnly {
		return code.New(code.BadRequest, "the subject is read-only in the target, and differs from the source")
	}
	err := im.to.call(ctx, http.MethodPut, Mode.path(s.name)+"?force=true", map[string]string{"mode": modeImport}, nil)
	s.importing = err == nil
	return err
}

func (im *importer) softDelete(ctx context.Context, s *subjectCopy, version int) error {
	if err := im.enterImport(ctx, s); err != nil {
		return err
	}
	if err := im.to.DeleteVersion(ctx, s.name, version, false); err != nil {
		return code.New(code.From(err).Code, "delete version %d: %w", version, err)
	}
	im.result.Deleted++
	return nil
}

// copyConfig passes on all fields, so that the target refuses those that it would not apply.
func (im *importer) copyConfig(ctx context.Context, s *subjectCopy) error {
	var want, have map[string]json.RawMessage
	if err := im.from.call(ctx, http.MethodGet, Compatibility.path(s.name), nil, &want); err != nil {
		return unlessMissing(err)
	}
	if err := im.to.call(ctx, http.MethodGet, Compatibility.path(s.name), nil, &have); unlessMissing(err) != nil {
		return err
	}
	inherited, err := im.from.inheritedLevel(ctx, s.name, levelOf(want))
	switch {
	case err != nil:
		return err
	case inherited != "" && levelOf(have) == levelNone: // the target would skip the checks that the source inherits
		want[levelField], _ = json.Marshal(inherited) // a string always encodes
	case inherited != "":
		delete(want, levelField)
	}
	maps.DeleteFunc(want, func(field string, value json.RawMessage) bool {
		unset := string(value) == "null" || string(value) == "false"
		return unset || string(value) == string(have[field])
	})
	if len(want) == 0 {
		return nil
	}
	if level, ok := want[levelField]; ok {
		want["compatibility"] = level
		delete(want, levelField)
	}
	if err := im.enterImport(ctx, s); err != nil {
		return err
	}
	return im.to.call(ctx, http.MethodPut, Compatibility.path(s.name), want, nil)
}

// levelField holds the level in a configuration that has been read.
const levelField = "compatibilityLevel"

func levelOf(config map[string]json.RawMessage) (level string) {
	_ = json.Unmarshal(config[levelField], &level) // it stays empty if there is none
	return level
}

// restoreMode ends IMPORT mode, also that of an interrupted run. It copies a subject's own read-only mode,
// but not that of the whole source, which is frozen for the switch.
func (im *importer) restoreMode(ctx context.Context, s *subjectCopy) error {
	if im.stopped != nil {
		return nil //nolint:nilerr // the run reports why it has stopped
	}
	want := s.mode
	if want == modeImport {
		want = ""
	}
	theirs, own, err := im.from.Setting(ctx, Mode, s.name)
	if isFatal(err) {
		return err
	}
	if own && theirs != im.sourceMode && isReadOnly(theirs) {
		want = theirs
	}
	switch {
	case !s.importing && want == s.mode:
		return nil
	case want == "":
		return im.to.Reset(ctx, Mode, s.name)
	}
	return im.to.Set(ctx, Mode, s.name, want)
}
