// SPDX-License-Identifier: Apache-2.0

package control

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/wire/code"
)

var update = flag.Bool("update", false, "regenerate docs/reference/settings.md")

// jsonFields returns the fields of a struct by their names in JSON.
func jsonFields[T any]() map[string]reflect.StructField {
	fields := map[string]reflect.StructField{}
	for _, f := range reflect.VisibleFields(reflect.TypeFor[T]()) {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		fields[name] = f
	}
	return fields
}

// wantFields checks that T has a field of the right name and type for each setting, and otherwise only the
// named ones.
func wantFields[T any](t *testing.T, settings []Setting, others ...string) {
	t.Helper()
	fields := jsonFields[T]()
	for _, s := range settings {
		f, exists := fields[s.Name]
		delete(fields, s.Name)
		if !exists || !strings.EqualFold(f.Name, strings.ReplaceAll(s.Name, "_", "")) {
			t.Errorf("%T has no field that is named after %s", *new(T), s.Name)
			continue
		}
		document := new(T)
		s.Set(document, sample(&s))
		if got := s.Get(document); !reflect.DeepEqual(got, sample(&s)) {
			t.Errorf("%T: %s is a %s, but its field makes %#v of %#v", *document, s.Name, s.Type, got, sample(&s))
		}
	}
	if got := slices.Sorted(maps.Keys(fields)); !slices.Equal(got, others) {
		t.Errorf("%T has the fields %q without a declaration, want %q", *new(T), got, others)
	}
}

// sample returns a value of the setting's type that is not zero.
func sample(s *Setting) any {
	switch s.Type {
	case SettingDuration:
		return Duration(time.Hour)
	case SettingSwitch:
		return true
	case SettingWord:
		return s.Choices[slices.IndexFunc(s.Choices, func(word string) bool { return word != s.Default && word != s.Implied })]
	case SettingDurations:
		return []Duration{Duration(time.Hour)}
	case SettingObject:
		return map[string]any{"filter": KeyFilter{Keys: []string{"k"}}, "throttle": Throttle{MaxRunning: 7}}[s.Name]
	case SettingText:
		return "a=b"
	default:
		return int64(7)
	}
}

func logSettings() (all []Setting) {
	for _, s := range LogSettings() {
		all = append(all, s.Setting)
	}
	return all
}

func TestLogStructsHaveTheDeclaredSettings(t *testing.T) {
	wantFields[LogSpec](t, logSettings(), "name")
	wantFields[LogDocument](t, logSettings(), "created_at", "first_shards", "id", "name", "namespace", "tenant", "version")
	changeable := slices.DeleteFunc(logSettings(), func(s Setting) bool { return s.Name == "kafka_name" })
	wantFields[LogPatch](t, changeable, "move_keys", "skip_past")
}

// The OpenAPI document takes its descriptions from the tags, so they must agree with the declarations.
func wantDescribed[T any](t *testing.T, settings []Setting) {
	t.Helper()
	plain := strings.NewReplacer(" ", "", ",", "")
	fields := jsonFields[T]()
	for _, s := range settings {
		tag := fields[s.Name].Tag
		facts := slices.Clone(s.Choices)
		if s.Max != 0 && s.Type == SettingSize {
			facts = append(facts, FormatBytes(s.Min), FormatBytes(s.Max))
		} else if s.Max != 0 {
			facts = append(facts, s.format(s.Max))
		}
		if s.Min != 0 && s.Type != SettingSize {
			facts = append(facts, s.format(s.Min))
		}
		if s.DefaultRule == "" {
			facts = append(facts, s.DefaultText())
		}
		for _, fact := range facts {
			if !strings.Contains(plain.Replace(string(tag)), plain.Replace(fact)) {
				t.Errorf("%T: the tag of %s does not mention %s", *new(T), s.Name, fact)
			}
		}
	}
}

func TestLogSpecDescribesTheDeclaredValues(t *testing.T) { wantDescribed[LogSpec](t, logSettings()) }

func TestEveryLogSettingReachesTheDocumentAndTheExport(t *testing.T) {
	for _, s := range LogSettings() {
		var spec LogSpec
		if s.needs != nil {
			s.needs.Set(&spec, s.needs.value)
		}
		s.Set(&spec, sample(&s.Setting))
		l, _ := spec.Log(PresetStream, "t", "n")
		if got := s.Get(new(NewLogDocument(&l))); got != s.Get(&spec) {
			t.Errorf("the document has %s %v, want %v", s.Name, got, s.Get(&spec))
		}
		if again, _ := new(l.Spec()).Log(PresetStream, "t", "n"); again != l {
			t.Errorf("with %s, the export creates\n%+v, want\n%+v", s.Name, again, l)
		}
	}
}

func TestResetFollowsThePatchedSettings(t *testing.T) {
	l, _ := (&LogSpec{Name: "x", Ack: new(AckLeader), MinAck: new(AckNone)}).LogFor(PresetStream, "t", "n", 3)
	patch := LogPatch{Keep: new(KeepNewest)}
	if err := patch.Reset(&l, []string{"min_ack", "max_keys", "max_compaction_lag", "fsync_interval", "move_keys"}); err != nil {
		t.Fatal(err)
	}
	problems := patch.ApplyFor(&l, 3)
	if len(problems) > 0 || l.MinAck != AckLeader || l.MaxKeys != DefaultMaxKeys || l.MaxCompactionLag() != DefaultMaxCompactionLag {
		t.Errorf("got %+v, %v; want the defaults of a replicated cache with ack leader", l, problems)
	}
	for _, name := range []string{"kafka_name", "name", "maxage"} {
		if err := patch.Reset(&l, []string{name}); !errors.Is(err, code.BadRequest) {
			t.Errorf("reset %s: got %v, want bad_request", name, err)
		}
	}
}

func TestDifferencesCompareTheEffectOfGivenSettings(t *testing.T) {
	spec := LogSpec{Name: "x", KafkaConfigs: new("cleanup.policy=compact"), MaxCompactionLag: new(Duration(time.Hour))}
	l, _ := spec.Log(PresetCache, "t", "n")
	l.TTL = time.Minute // the spec omits it
	spec.Partitioner, spec.MaxKeys = new(PartitionerXXH64), new(int64(5))
	spec.MaxDedupIDs = new(int64(DefaultMaxDedupIDs)) // below format version 10, it raises the limit
	want := []Difference{{"max_dedup_ids", "0", "2000000"}, {"max_keys", "10000000", "5"}}
	if got := spec.Differences(PresetCache, new(NewLogDocument(&l))); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestLoweringNeedsConsentAndRaisingDoesNot(t *testing.T) {
	const hour = Duration(time.Hour)
	for _, c := range []struct {
		low, high LogDocument
		want      string
	}{
		{LogDocument{MaxAge: hour}, LogDocument{}, "deletes the records older than 1h"},
		{LogDocument{TTL: hour}, LogDocument{TTL: 2 * hour}, "records older than 1h that Kafka"},
		{LogDocument{}, LogDocument{TombstoneRetention: hour}, "tombstones older than 0s"},
		{LogDocument{CompactionLag: hour}, LogDocument{CompactionLag: 2 * hour}, "replaced records older than 1h"},
		{LogDocument{MaxBytes: 1e9}, LogDocument{}, "beyond 1GB"},
		{LogDocument{Replicas: 1}, LogDocument{Replicas: 3}, "each shard has only 1"},
	} {
		if got := LossOfLogUpdate(&c.high, &c.low); !strings.Contains(got, c.want) {
			t.Errorf("got %q, want %q", got, c.want)
		}
		if got := LossOfLogUpdate(&c.low, &c.high); got != "" {
			t.Errorf("the opposite of %q loses %q", c.want, got)
		}
	}
}

func TestReferencePage(t *testing.T) {
	_ = os.Getenv("MARGAY_TEST_RUN") // prevents caching: Go does not see files outside the module
	path := filepath.Join("..", "..", "docs", "reference", "settings.md")
	want := referenceHead + referenceTable(logSettings()) + referenceGroups + referenceTable(groupSettings())
	if *update {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(path); err != nil || string(got) != want {
		t.Errorf("%s is out of date: run go test ./wire/control -run TestReferencePage -update (%v)", path, err)
	}
}

const referenceHead = `# Settings of logs and groups

<!-- Generated from the declarations: go test ./wire/control -run TestReferencePage -update -->

The tables give the names that REST and manifests use. A flag has dashes in place of the underscores.
[Streams, caches and queues in detail](logs.md) has the rules that involve several settings.

## Streams, caches and queues
`

const referenceGroups = `
## Groups

A group also has a [filter](logs.md#groups-with-filters) and a [throttle](throttles.md).
`

func referenceTable(settings []Setting) string {
	var b strings.Builder
	b.WriteString("\n| Setting | Values | Default | Meaning |\n| --- | --- | --- | --- |\n")
	for _, s := range settings {
		if s.Help == "" {
			continue
		}
		values := cmp.Or(strings.Join(s.Choices, ", "), strings.TrimSuffix(string(s.Type)+": "+s.Range(), ": "))
		zero := s.format(0)
		if s.Type == SettingSwitch {
			zero = "false"
		}
		meaning := strings.ToUpper(s.Help[:1]) + s.Help[1:]
		if s.Lowering != "" {
			meaning += ". Lowering it needs consent"
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n", s.Name, values, cmp.Or(s.DefaultText(), zero), meaning)
	}
	return regexp.MustCompile(` (--[a-z][a-z-]*( newest| unsettled| interval)?)`).ReplaceAllString(b.String(), " `$1`")
}

func TestLowerSizeLimitNeedsConsentUnlessTheQueueRefusesPushes(t *testing.T) {
	for onFull, deletes := range map[string]bool{OnFullRefuse: false, OnFullDropOldest: true, "": true} {
		from := &LogDocument{Keep: KeepUnsettled, OnFull: onFull}
		if lost := LossOfLogUpdate(from, &LogDocument{MaxBytes: 1 << 20}); (lost != "") != deletes {
			t.Errorf("on_full %q: the loss is %q", onFull, lost)
		}
	}
}
