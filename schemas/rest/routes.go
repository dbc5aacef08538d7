// SPDX-License-Identifier: Apache-2.0

package rest

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"margay.dev/schemas"
	"margay.dev/wire/code"
)

// Latest is the number that selects a subject's newest version.
const Latest = -1

// Version is a schema as the API describes it. A lookup by id leaves Subject and Version empty.
type Version struct {
	Subject    string              `json:"subject,omitempty"`
	Version    int                 `json:"version,omitempty"`
	ID         int32               `json:"id,omitempty"`
	GUID       string              `json:"guid,omitempty"`
	Format     schemas.Format      `json:"schemaType,omitempty"`
	Schema     string              `json:"schema"`
	References []schemas.Reference `json:"references,omitempty"`
	Metadata   json.RawMessage     `json:"metadata,omitempty"`
	RuleSet    json.RawMessage     `json:"ruleSet,omitempty"`
}

func (v *Version) source() schemas.Source {
	source := schemas.Source{Format: v.Format, Text: v.Schema, Metadata: v.Metadata}
	for _, r := range v.References {
		if contextOf(r.Subject) == "" {
			r.Subject = contextOf(v.Subject) + r.Subject
		}
		source.References = append(source.References, r)
	}
	return source
}

// contextOf returns the ":.CONTEXT:" that begins a subject, or "".
func contextOf(subject string) string {
	rest, qualified := strings.CutPrefix(subject, ":.")
	name, _, closed := strings.Cut(rest, ":")
	if !qualified || !closed {
		return ""
	}
	return ":." + name + ":"
}

// escape also escapes a plus sign, which some registries would read as a space.
func escape(subject string) string { return strings.ReplaceAll(url.PathEscape(subject), "+", "%2B") }

func subjectPath(subject string) string { return "/subjects/" + escape(subject) }

func versionPath(subject string, version int) string {
	if version == Latest {
		return subjectPath(subject) + "/versions/latest"
	}
	return subjectPath(subject) + "/versions/" + strconv.Itoa(version)
}

// when returns a query that sets a parameter to true, or no query.
func when(set bool, parameter string) string {
	if set {
		return "?" + parameter + "=true"
	}
	return ""
}

// Subjects lists the subjects in order. With deleted, it includes the soft-deleted ones.
func (c *Client) Subjects(ctx context.Context, deleted bool) (subjects []string, err error) {
	subjects, _, err = listAll[string](ctx, c, "/subjects", deleted)
	return subjects, err
}

// Versions lists a subject's versions in order. With deleted, it includes the soft-deleted ones.
func (c *Client) Versions(ctx context.Context, subject string, deleted bool) (versions []int, err error) {
	versions, _, err = listAll[int](ctx, c, subjectPath(subject)+"/versions", deleted)
	return versions, err
}

// Version returns a version of a subject, or its [Latest]. With deleted, that may be a soft-deleted one.
func (c *Client) Version(ctx context.Context, subject string, version int, deleted bool) (*Version, error) {
	return c.schema(ctx, versionPath(subject, version)+when(deleted, "deleted"))
}

// ParseID parses a schema's id or GUID.
func ParseID(text string) (schemas.ID, error) {
	if number, err := strconv.ParseUint(text, 10, 31); err == nil {
		return schemas.ID{Number: int32(number)}, nil
	}
	guid, err := schemas.ParseGUID(text)
	if err != nil {
		return schemas.ID{}, code.New(code.BadRequest, "%.60q is neither a schema's id nor a GUID", text)
	}
	return schemas.ID{GUID: guid}, nil
}

// ByID returns the schema that records name by an id or a GUID.
func (c *Client) ByID(ctx context.Context, id schemas.ID) (*Version, error) {
	return c.ByIDFor(ctx, id, "")
}

// ByIDFor is like [Client.ByID] for a record whose subject is probably the given one, which may be empty. The same id
// names another schema in each of a registry's contexts, and the registry finds the context by the subject.
func (c *Client) ByIDFor(ctx context.Context, id schemas.ID, subject string) (*Version, error) {
	if id.IsGUID() {
		return c.schema(ctx, "/schemas/guids/"+id.String())
	}
	path, query := "/schemas/ids/"+id.String(), ""
	if subject != "" {
		query = "?subject=" + url.QueryEscape(subject)
	}
	v, err := c.schema(ctx, path+query)
	if subject != "" && (errors.Is(err, code.NotFound) || errors.Is(err, code.PermissionDenied)) {
		// The producer may name its subjects after its records, and not after the topic.
		return c.ByIDFor(ctx, id, "")
	}
	if err == nil && subject != "" && v.Subject == "" && len(v.References) > 0 {
		// The references are relative to the schema's context. Without this route, there are no contexts.
		var subjects []string
		if err := c.call(ctx, http.MethodGet, path+"/subjects"+query, nil, &subjects); isFatal(err) {
			return nil, err
		}
		v.Subject = cmp.Or(subjects...)
	}
	if err == nil {
		v.ID = id.Number // not every registry repeats it
	}
	return v, err
}

func (c *Client) schema(ctx context.Context, path string) (*Version, error) {
	v := &Version{}
	if err := c.call(ctx, http.MethodGet, path, nil, v); err != nil {
		return nil, err
	}
	format, err := schemas.ParseFormat(string(v.Format))
	if err != nil {
		return nil, code.New(code.Unsupported, "%w", err)
	}
	v.Format = format
	for _, field := range []*json.RawMessage{&v.Metadata, &v.RuleSet} {
		if string(*field) == "null" {
			*field = nil
		}
	}
	return v, nil
}

// Parse parses a registered schema, and fetches its references. Those may be soft-deleted, because records
// outlive their subjects. All fetches together get the time of one call.
func (c *Client) Parse(ctx context.Context, v *Version) (*schemas.Schema, error) {
	source := v.source()
	source.Registered = true
	return c.parse(ctx, source)
}

func (c *Client) parse(ctx context.Context, source schemas.Source) (*schemas.Schema, error) {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timeout+c.patience)
	defer cancel()
	s, err := schemas.Parse(source, func(r schemas.Reference) (schemas.Source, error) {
		referenced, err := c.Version(ctx, r.Subject, r.Version, r.Version != Latest)
		if err != nil {
			return schemas.Source{}, err
		}
		return referenced.source(), nil
	})
	if _, coded := errors.AsType[*code.Error](err); err != nil && !coded {
		return nil, code.New(code.BadRequest, "%w", err)
	}
	return s, err
}

// Register adds a schema to a subject, unless the subject has it, and returns the subject's version.
func (c *Client) Register(ctx context.Context, subject string, v *Version) (*Version, error) {
	if err := c.call(ctx, http.MethodPost, subjectPath(subject)+"/versions", v, nil); err != nil {
		return nil, err
	}
	stored := &Version{} // most registries return only the id
	if err := c.call(ctx, http.MethodPost, subjectPath(subject), v, stored); err != nil {
		return nil, code.New(code.OutcomeUnknown, "the schema was registered, but its version is not known: %w", err)
	}
	stored.Format = v.Format
	return stored, nil
}

// DeleteSubject soft-deletes a subject and returns its versions. With permanent, it instead removes a
// subject that is soft-deleted.
func (c *Client) DeleteSubject(ctx context.Context, subject string, permanent bool) (versions []int, err error) {
	err = c.call(ctx, http.MethodDelete, subjectPath(subject)+when(permanent, "permanent"), nil, &versions)
	return versions, err
}

// DeleteVersion is like [Client.DeleteSubject] for one version.
func (c *Client) DeleteVersion(ctx context.Context, subject string, version int, permanent bool) error {
	return c.call(ctx, http.MethodDelete, versionPath(subject, version)+when(permanent, "permanent"), nil, nil)
}

// Setting is a property of a subject, or of the registry if the subject is "".
type Setting string

// The settings.
const (
	Compatibility Setting = "config" // such as BACKWARD
	Mode          Setting = "mode"   // such as READWRITE
)

func (s Setting) path(subject string) string {
	if subject == "" {
		return "/" + string(s)
	}
	return "/" + string(s) + "/" + escape(subject)
}

// Setting returns the value that applies to a subject, and whether that is the subject's own.
func (c *Client) Setting(ctx context.Context, s Setting, subject string) (value string, own bool, err error) {
	var doc settingDocument
	err = c.call(ctx, http.MethodGet, s.path(subject), nil, &doc)
	if errors.Is(err, code.NotFound) && subject != "" {
		value, _, err = c.Setting(ctx, s, "")
		return value, false, err
	}
	if s == Mode {
		return doc.Mode, true, err
	}
	if err != nil {
		return "", true, err
	}
	inherited, err := c.inheritedLevel(ctx, subject, doc.CompatibilityLevel)
	return cmp.Or(inherited, doc.CompatibilityLevel), inherited == "", err
}

type settingDocument struct{ CompatibilityLevel, Mode string }

// levelNone turns the checks of compatibility off.
const levelNone = "NONE"

// inheritedLevel returns the registry's level if a subject follows that despite the level that is reported as its
// own, and otherwise "". Apicurio reports NONE for a subject without a level.
func (c *Client) inheritedLevel(ctx context.Context, subject, reported string) (string, error) {
	if subject == "" || reported != levelNone || c.cfg.Builtin {
		return "", nil
	}
	var applied settingDocument
	err := c.call(ctx, http.MethodGet, Compatibility.path(subject)+"?defaultToGlobal=true", nil, &applied)
	if err != nil || applied.CompatibilityLevel == levelNone {
		return "", err
	}
	return applied.CompatibilityLevel, nil
}

// Set changes a setting.
func (c *Client) Set(ctx context.Context, s Setting, subject, value string) error {
	field := "mode"
	if s == Compatibility {
		field = "compatibility"
	}
	return c.call(ctx, http.MethodPut, s.path(subject), map[string]string{field: value}, nil)
}

// Reset makes a subject follow the registry's setting again.
func (c *Client) Reset(ctx context.Context, s Setting, subject string) error {
	return unlessMissing(c.call(ctx, http.MethodDelete, s.path(subject), nil, nil))
}

func unlessMissing(err error) error {
	if errors.Is(err, code.NotFound) {
		return nil
	}
	return err
}

const (
	// pageSize is the limit in a request for a further page.
	pageSize = 1000
	// maxListed ends a listing that would never end.
	maxListed = 1_000_000
)

// listAll returns a list in order. A registry may truncate a list without a sign, so listAll asks for further
// pages until one has nothing new. If the registry ignores or refuses the offset, paged is false.
func listAll[T cmp.Ordered](ctx context.Context, c *Client, path string, deleted bool) (all []T, paged bool, _ error) {
	if err := c.call(ctx, http.MethodGet, path+when(deleted, "deleted"), nil, &all); err != nil {
		return nil, false, err
	}
	slices.Sort(all)
	if c.cfg.Builtin || len(all) == 0 { // Margay truncates no list
		return all, true, nil
	}
	query := url.Values{"limit": {strconv.Itoa(pageSize)}}
	if deleted {
		query.Set("deleted", "true")
	}
	for offset := len(all); offset < maxListed; {
		var page []T
		query.Set("offset", strconv.Itoa(offset))
		err := c.call(ctx, http.MethodGet, path+"?"+query.Encode(), nil, &page)
		if isAbsent(err) || errors.Is(err, code.BadRequest) {
			return all, false, nil
		}
		if err != nil {
			return nil, false, err
		}
		known := len(all)
		all = slices.Compact(slices.Sorted(slices.Values(append(all, page...))))
		if len(all) <= known {
			return all, len(page) < min(known, pageSize), nil
		}
		offset += len(page)
	}
	return nil, false, code.New(code.TooLarge, "the schema registry lists more than %d subjects or versions", maxListed)
}
