// SPDX-License-Identifier: Apache-2.0

package schemas

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"margay.dev/schemas/internal/format"
	"margay.dev/schemas/internal/format/jsonvalue"
)

const (
	// maxTotalText bounds the text of a schema and all its references, and so the time to parse it.
	maxTotalText = 4 * MaxText
	// maxReferenceName bounds both the name and the subject of a reference.
	maxReferenceName = 1024
)

// Reference names a registered schema that another schema uses.
type Reference struct {
	Name    string `json:"name"` // an Avro type's full name, a Protobuf import path or a $ref
	Subject string `json:"subject"`
	Version int    `json:"version"`
}

// Resolver returns the schema that a reference names.
type Resolver func(Reference) (Source, error)

type version struct {
	subject string
	number  int
}

// gatherer collects a schema's references, and checks the limits that apply before parsing.
type gatherer struct {
	format    Format
	resolve   Resolver
	files     map[version]*format.File // nil while the version's own references are gathered
	textBytes int
}

func (g *gatherer) gather(source Source) (*format.File, error) {
	g.textBytes += len(source.Text)
	file := &format.File{Text: strings.TrimPrefix(source.Text, "\ufeff")}
	if err := g.checkText(file.Text); err != nil {
		return nil, invalid(err)
	}
	references, err := sortReferences(source.References)
	if err != nil {
		return nil, invalid(err)
	}
	for _, r := range references {
		imported, err := g.follow(r)
		if err != nil {
			return nil, fmt.Errorf("reference %.80q to version %d of %.80q: %w", r.Name, r.Version, r.Subject, err)
		}
		file.Imports = append(file.Imports, format.Import{Name: r.Name, File: imported})
	}
	return file, nil
}

func (g *gatherer) checkText(text string) error {
	switch {
	case len(text) > MaxText:
		return fmt.Errorf("the text has %d bytes, and the limit is %d", len(text), MaxText)
	case g.textBytes > maxTotalText:
		return fmt.Errorf("the schema and its references have more than %d bytes", maxTotalText)
	case strings.TrimSpace(text) == "":
		return errors.New("the text is empty")
	}
	return jsonvalue.CheckUTF8([]byte(text))
}

// sortReferences makes the meaning of a schema independent of their order, as its normal form is.
func sortReferences(references []Reference) ([]Reference, error) {
	if len(references) > MaxReferences {
		return nil, errTooManyReferences
	}
	sorted := slices.Compact(slices.SortedFunc(slices.Values(references), func(a, b Reference) int {
		return cmp.Compare(a.Name, b.Name)
	}))
	for i, r := range sorted {
		switch {
		case r.Name == "" || r.Subject == "":
			return nil, errors.New("a reference needs a name and a subject")
		case len(r.Name) > maxReferenceName || len(r.Subject) > maxReferenceName:
			return nil, fmt.Errorf("the name or subject of reference %.80q has more than %d bytes", r.Name, maxReferenceName)
		case i > 0 && sorted[i-1].Name == r.Name:
			return nil, fmt.Errorf("two references have the name %.80q", r.Name)
		}
	}
	return sorted, nil
}

var errTooManyReferences = fmt.Errorf("the schema has more than %d references, directly or not", MaxReferences)

func (g *gatherer) follow(r Reference) (*format.File, error) {
	key := version{r.Subject, r.Version}
	switch file, seen := g.files[key]; {
	case file != nil:
		return file, nil
	case seen:
		return nil, invalid(errors.New("the references form a cycle"))
	case len(g.files) == MaxReferences:
		return nil, invalid(errTooManyReferences)
	case g.resolve == nil:
		return nil, invalid(errors.New("no registry is available to resolve it"))
	}
	g.files[key] = nil
	source, err := g.resolve(r)
	if err != nil {
		return nil, err
	}
	if f, _ := ParseFormat(string(source.Format)); f != g.format {
		return nil, invalid(fmt.Errorf("its type is %.40s, not %s", cmp.Or(source.Format, Avro), g.format))
	}
	file, err := g.gather(source)
	g.files[key] = file
	return file, err
}
