// SPDX-License-Identifier: Apache-2.0

package rest

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"margay.dev/wire/code"
)

// This file finds out what the source of an import has, and what of that the target lacks.

const (
	// usualCap is how many subjects Apicurio lists by default. Its older releases have no paging.
	usualCap = 1000
	// maxUnlisted bounds the numbers that are tried between a subject's listed versions and its newest.
	maxUnlisted = 10_000
)

// compare notes each subject of the source that is incomplete in the target.
func (im *importer) compare(ctx context.Context) error {
	names, paged, err := listAll[string](ctx, im.from, "/subjects", true)
	if err != nil {
		return err
	}
	if !paged && len(names)%usualCap == 0 {
		im.result.Unlisted = fmt.Sprintf("the source lists exactly %d subjects and has no paging, so it may omit others: "+
			"raise its limit, which Apicurio calls ccompat.max-subjects", len(names))
	}
	for _, name := range names {
		if im.stopped == nil && im.result.Failed[name] == "" {
			im.note(name, im.compareSubject(ctx, name))
		}
	}
	return nil
}

func (im *importer) compareSubject(ctx context.Context, name string) error {
	want, wantLive, err := im.from.history(ctx, name)
	if err != nil {
		return err
	}
	if len(want) == 0 {
		return code.New(code.NotFound, "the source lists the subject, but returns no version of it: register it by hand")
	}
	have, haveLive, err := im.to.history(ctx, name)
	if err != nil {
		return err
	}
	if missing := without(want, have); len(missing) > 0 {
		return code.New(code.NotFound, "the target lacks the versions %v, which the source has added during the import", missing)
	}
	if hidden := without(wantLive, haveLive); len(hidden) > 0 {
		return code.New(code.Conflict, "the versions %v are soft-deleted only in the target", hidden)
	}
	return nil
}

// without returns the numbers that a sorted list lacks.
func without(numbers, sorted []int) []int {
	return slices.DeleteFunc(slices.Clone(numbers), func(n int) bool {
		_, found := slices.BinarySearch(sorted, n)
		return found
	})
}

// history returns all of a subject's versions in order, and those that are not soft-deleted. Both are empty if the
// subject does not exist.
func (c *Client) history(ctx context.Context, subject string) (all, live []int, err error) {
	// The order matters: a version that is registered between the two listings must not look deleted.
	if all, err = c.Versions(ctx, subject, true); unlessMissing(err) != nil {
		return nil, nil, err
	}
	if live, err = c.Versions(ctx, subject, false); unlessMissing(err) != nil {
		return nil, nil, err
	}
	if c.cfg.Builtin || len(all) == 0 {
		return all, live, nil
	}
	// Apicurio lists only the oldest 500 versions, whatever the offset.
	newest, err := c.Version(ctx, subject, Latest, false)
	if err != nil {
		return all, live, unlessMissing(err)
	}
	listed := all[len(all)-1]
	if newest.Version-listed > maxUnlisted {
		return nil, nil, code.New(code.TooLarge, "the registry lists the versions up to %d, but the newest is %d", listed, newest.Version)
	}
	for number := listed + 1; number <= newest.Version; number++ {
		_, err := c.Version(ctx, subject, number, false)
		if err == nil {
			live = append(live, number)
		} else if errors.Is(err, code.NotFound) {
			_, err = c.Version(ctx, subject, number, true)
		}
		if err == nil {
			all = append(all, number)
		} else if !errors.Is(err, code.NotFound) {
			return nil, nil, err
		}
	}
	slices.Sort(live)
	return all, slices.Compact(live), nil
}
