// SPDX-License-Identifier: Apache-2.0

package rest_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/schemas/rest"
	"margay.dev/wire/code"
)

const notFound = `{"error_code": 40401, "message": "not found"}`

// mock is a registry whose versions all have the schema "int". Its fields select the habits of other products.
type mock struct {
	subjects map[string]int    // the number of versions
	levels   map[string]string // the registry's own is under ""

	maxSubjects, maxVersions int  // truncate the lists, unless zero
	noPaging                 bool // ignore the offset
	plusIsSpace              bool // in a subject, however it is escaped
	noneIfUnset              bool // report NONE instead of 404
	before                   func(http.ResponseWriter, *http.Request) (responded bool)
}

func newMock(subjects map[string]int) *mock {
	return &mock{subjects: subjects, levels: map[string]string{"": "BACKWARD"}}
}

func (m *mock) open(t *testing.T) *rest.Client {
	c, _ := open(t, rest.Config{URL: "http://r"}, map[string]http.HandlerFunc{"r": m.serve})
	return c
}

func (m *mock) serve(w http.ResponseWriter, r *http.Request) {
	if m.before != nil && m.before(w, r) {
		return
	}
	path := append(strings.Split(r.URL.Path, "/")[1:], "", "", "")
	subject := path[1]
	if m.plusIsSpace {
		subject = strings.ReplaceAll(subject, "+", " ")
	}
	var in struct {
		Version       int
		Compatibility string
	}
	_ = json.NewDecoder(r.Body).Decode(&in)
	var out any = struct{}{}
	switch {
	case r.Method == http.MethodPost:
		m.subjects[subject] = in.Version
	case r.Method == http.MethodPut && path[0] == "config":
		m.levels[subject] = in.Compatibility
	case r.Method != http.MethodGet:
	case path[0] == "mode" && subject == "":
		out = map[string]string{"mode": "READWRITE"}
	case path[0] == "config":
		out = m.level(subject, r.URL.Query().Has("defaultToGlobal"))
	case path[0] == "subjects" && subject == "":
		out = truncate(from(m, r, slices.Sorted(maps.Keys(m.subjects))), m.maxSubjects)
	case path[0] == "mode" || m.subjects[subject] == 0:
		out = nil
	case path[3] == "":
		var versions []int
		for i := range m.subjects[subject] {
			versions = append(versions, i+1)
		}
		out = from(m, r, truncate(versions, m.maxVersions))
	default:
		number, _ := strconv.Atoi(strings.Replace(path[3], "latest", fmt.Sprint(m.subjects[subject]), 1))
		out = rest.Version{Subject: subject, Version: number, ID: 1, Schema: `"int"`}
	}
	if out == nil {
		respond(404, notFound)(w, r)
		return
	}
	json.NewEncoder(w).Encode(out)
}

func (m *mock) level(subject string, defaultToGlobal bool) any {
	level := m.levels[subject]
	switch {
	case level != "":
	case defaultToGlobal:
		level = m.levels[""]
	case m.noneIfUnset:
		level = "NONE"
	default:
		return nil
	}
	return map[string]string{"compatibilityLevel": level}
}

func from[T any](m *mock, r *http.Request, all []T) []T {
	if m.noPaging {
		return all
	}
	offset, _ := strconv.Atoi(r.URL.Query().Get("offset"))
	return all[min(offset, len(all)):]
}

func truncate[T any](all []T, most int) []T {
	if most == 0 {
		return all
	}
	return all[:min(most, len(all))]
}

func (m *mock) importInto(t *testing.T, target *mock) rest.Imported {
	t.Helper()
	result, err := rest.Import(t.Context(), m.open(t), target.open(t))
	if err != nil {
		t.Fatal(err)
	}
	return result
}

func manySubjects(n int) map[string]int {
	subjects := map[string]int{}
	for i := range n {
		subjects[fmt.Sprint("s", i)] = 1
	}
	return subjects
}

func TestImportCopiesWhatAListOmits(t *testing.T) {
	source, target := newMock(manySubjects(25)), newMock(map[string]int{})
	source.maxSubjects, source.maxVersions, source.subjects["s1"] = 10, 5, 8
	if result := source.importInto(t, target); len(result.Failed) > 0 || !maps.Equal(source.subjects, target.subjects) {
		t.Errorf("got %+v, and the target has %v", result, target.subjects)
	}
}

func TestImportDoubtsAFullListWithoutPaging(t *testing.T) {
	for subjects, doubted := range map[int]bool{5: false, 1005: true} {
		source := newMock(manySubjects(subjects))
		source.maxSubjects, source.noPaging = 1000, true
		result, _ := json.Marshal(source.importInto(t, newMock(map[string]int{})))
		if strings.Contains(string(result), "max-subjects") != doubted {
			t.Errorf("%d subjects: %s", subjects, result)
		}
	}
}

func TestImportNamesWhatTheTargetLacks(t *testing.T) {
	source := newMock(map[string]int{"a+b": 1, "c+d": 1, "c d": 1, "grows": 1, "plain": 1})
	source.plusIsSpace = true
	source.before = func(_ http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path == "/config" { // all versions have been copied
			source.subjects["grows"], source.subjects["new"] = 2, 1
		}
		return false
	}
	result := source.importInto(t, newMock(map[string]int{}))
	if named := slices.Sorted(maps.Keys(result.Failed)); !slices.Equal(named, []string{"a+b", "c+d", "grows", "new"}) {
		t.Errorf("got %+v", result)
	}
}

func TestImportKeepsTheChecksOfASubjectThatInheritsThem(t *testing.T) {
	source, target := newMock(map[string]int{"inherits": 1, "off": 1, "unchecked": 1}), newMock(map[string]int{})
	source.noneIfUnset, source.levels[""], source.levels["off"] = true, "FULL", "NONE"
	target.levels["unchecked"] = "NONE"
	source.importInto(t, target)
	if want := (map[string]string{"": "FULL", "off": "NONE", "unchecked": "FULL"}); !maps.Equal(target.levels, want) {
		t.Errorf("the levels are %v", target.levels)
	}
	if level, own, err := source.open(t).Setting(t.Context(), rest.Compatibility, "inherits"); level != "FULL" || own || err != nil {
		t.Errorf("the subject has the level %s, of its own: %v, %v", level, own, err)
	}
}

func TestImportWaitsOutARateLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source, requests, open := newMock(map[string]int{"s": 2}), 0, time.Now()
		source.before = func(w http.ResponseWriter, _ *http.Request) bool {
			if time.Now().Before(open) {
				t.Error("a request has ignored Retry-After")
			} else if requests++; requests%4 != 1 {
				return false
			}
			open = time.Now().Add(10 * time.Second)
			w.Header().Set("Retry-After", "10")
			w.WriteHeader(http.StatusTooManyRequests)
			return true
		}
		if result := source.importInto(t, newMock(map[string]int{})); result.Copied != 2 {
			t.Errorf("got %+v", result)
		}

		source.before = func(w http.ResponseWriter, _ *http.Request) bool {
			w.Header().Set("Retry-After", time.Now().Add(time.Minute).UTC().Format(http.TimeFormat))
			w.WriteHeader(http.StatusTooManyRequests)
			return true
		}
		began := time.Now()
		if _, err := source.open(t).Subjects(t.Context(), false); !strings.Contains(fmt.Sprint(err), "retry after 1m") || time.Since(began) > 0 {
			t.Errorf("another call ends after %v with %v", time.Since(began), err)
		}
		if _, err := rest.Import(t.Context(), source.open(t), source.open(t)); !errors.Is(err, code.Unavailable) {
			t.Errorf("an endless limit: %v", err)
		}
	})
}

func TestCheckComparesWithSingleVersionsIfItMust(t *testing.T) {
	for _, missing := range []http.HandlerFunc{respond(404, notFound), respond(404, "<html>"), respond(405, "")} {
		for level, want := range map[string]bool{"BACKWARD": true, "FULL_TRANSITIVE": false} {
			m := newMock(map[string]int{"s": 3})
			m.levels[""] = level
			m.before = func(w http.ResponseWriter, r *http.Request) bool {
				version, isCheck := strings.CutPrefix(r.URL.Path, "/compatibility/subjects/s/versions")
				if isCheck && version == "" {
					missing(w, r)
				} else if isCheck {
					fmt.Fprintf(w, `{"is_compatible": %v}`, version != "/1")
				}
				return isCheck
			}
			if got, _, err := m.open(t).Check(t.Context(), "s", &rest.Version{Schema: `"int"`}); got != want || err != nil {
				t.Errorf("%s: got %v, %v", level, got, err)
			}
		}
	}
}

func TestPlainPortThatChangesOwnerGetsNoCredential(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, n := open(t, rest.Config{URL: "http://r", Builtin: true}, map[string]http.HandlerFunc{"r": asksFor("Margay schema registry")})
		_, _ = c.As("t/n", "key").Subjects(t.Context(), false)
		time.Sleep(time.Minute)
		n.hosts["r"], n.seen = asksFor("wiki"), nil
		if _, _ = c.As("t/n", "key").Subjects(t.Context(), false); !slices.Equal(n.seen, []string{"r /subjects t/n:"}) {
			t.Errorf("sent %q", n.seen)
		}
	})
}
