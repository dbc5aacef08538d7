// SPDX-License-Identifier: Apache-2.0

package config

import (
	"cmp"
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"margay.dev/cmd/internal/contexts"
	"margay.dev/internal/userinput"
)

const (
	envPrefix = "MARGAY_"
	// FileVariable is the environment variable that names the file if no flag does.
	FileVariable = "MARGAY_CONFIG"
)

// Input holds the sources of the settings.
type Input struct {
	File    string   // from a flag; if empty, FileVariable is used
	Environ []string // as returned by os.Environ
	Flags   []Flag   // later ones override earlier ones
	// Others lists the MARGAY_ variables that other parts of the program read.
	Others []string
	// Memory is the default of limits.memory; see [CgroupMemory].
	Memory int64
}

// Flag is a value from the command line.
type Flag struct {
	Name  string // as typed, such as "--listen" or "--set"
	Path  string
	Value string
}

// Setting is one value and its origin, for display.
type Setting struct {
	Path  string `json:"path"`
	Value string `json:"value"`
	From  string `json:"from"`           // "default", or the name of a file, variable or flag
	Line  int    `json:"line,omitempty"` // in the file
	Live  bool   `json:"live,omitempty"` // a reload changes it
}

// Result is a valid configuration.
type Result struct {
	Config   *Config
	File     string // "" if there is none
	Settings []Setting
	// Unknown lists the unrecognized MARGAY_ variables. They are not errors, because some
	// orchestrators add such variables to every process.
	Unknown []string
}

// Fault is one error in the configuration.
type Fault struct {
	Path    string `json:"path,omitempty"`
	From    string `json:"from"`
	Line    int    `json:"line,omitempty"`
	Message string `json:"message"`
}

// String returns "file:line: path: message".
func (f Fault) String() string {
	s := f.From + ": "
	if f.Line > 0 {
		s = fmt.Sprintf("%s:%d: ", f.From, f.Line)
	}
	if f.Path != "" {
		s += f.Path + ": "
	}
	return s + f.Message
}

// FaultsError lists all errors in the configuration.
type FaultsError []Fault

func (f FaultsError) Error() string {
	if len(f) == 1 {
		return "configuration: " + f[0].String()
	}
	var b strings.Builder
	fmt.Fprintf(&b, "configuration: %d errors", len(f))
	for _, one := range f {
		b.WriteString("\n  " + one.String())
	}
	return b.String()
}

// Load reads and validates the configuration. Its error is a [FaultsError].
func Load(in Input) (*Result, error) {
	c := &Config{}
	l := newLoader(c, in)
	l.read()
	l.data(c)
	l.fitMemory(c)
	c.Tier.addTaskPath(l.env["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"])
	l.kafkaDevDefaults(&c.Kafka)
	l.capDefault(&c.Session.ConnectionWindow, c.Session.MaxConnectionWindow)
	if len(l.faults) == 0 { // constraints between invalid values are meaningless
		c.check(l.conflict)
	}
	if len(l.faults) > 0 {
		return nil, l.faults
	}
	r := &Result{Config: c, File: l.in.File, Unknown: l.unknown}
	for _, f := range l.fields {
		r.Settings = append(r.Settings, Setting{Path: f.path, Value: f.text(), From: f.origin, Line: f.line, Live: f.live()})
	}
	return r, nil
}

// loader is the state of one call to Load.
type loader struct {
	in      Input
	parts   []*part
	fields  []*field
	env     map[string]string
	unknown []string
	faults  FaultsError
}

func newLoader(root any, in Input) *loader {
	l := &loader{in: in, parts: tree(reflect.ValueOf(root).Elem(), ""), env: map[string]string{}}
	l.fields = fields(l.parts)
	for _, kv := range in.Environ {
		if name, value, ok := strings.Cut(kv, "="); ok {
			l.env[name] = value
		}
	}
	if l.in.File == "" {
		l.in.File = userinput.ExpandHome(l.env[FileVariable], l.env["HOME"])
	}
	return l
}

func (l *loader) read() {
	if l.in.File != "" {
		l.readFile(l.in.File)
	}
	l.readEnvironment()
	l.readFlags()
	for _, f := range l.fields {
		if l.faulty(f) {
			continue
		}
		if err := f.checkBounds(); err != nil {
			l.fault(f, f.errorText(err))
		}
	}
}

// faulty reports whether a field already has an error, so that its value is not the one requested.
func (l *loader) faulty(f *field) bool {
	return slices.ContainsFunc(l.faults, func(x Fault) bool { return x.Path == f.path })
}

// assign sets a field, overriding earlier sources.
func (l *loader) assign(f *field, text, origin string, line int) {
	f.origin, f.line = origin, line
	if err := set(f.value, f.normalize(text, l.env["HOME"])); err != nil {
		l.fault(f, f.errorText(err))
	}
}

// fault records an error in a field, with the origin of its value.
func (l *loader) fault(f *field, message string) {
	l.faults = append(l.faults, Fault{Path: f.path, From: f.origin, Line: f.line, Message: message})
}

// conflict records a violated constraint between several settings.
func (l *loader) conflict(format string, args []any, paths ...string) {
	var from []string
	for _, p := range paths {
		f := l.named(p)
		where := f.origin
		if f.line > 0 {
			where = fmt.Sprintf("%s:%d", where, f.line)
		}
		from = append(from, fmt.Sprintf("%s is %s (%s)", p, cmp.Or(f.text(), "empty"), where))
	}
	message := fmt.Sprintf(format, args...)
	if len(from) > 0 {
		message += ": " + strings.Join(from, ", ")
	}
	l.faults = append(l.faults, Fault{From: "together", Message: message})
}

func (l *loader) named(path string) *field {
	for _, f := range l.fields {
		if f.path == path {
			return f
		}
	}
	return nil
}

// readEnvironment loads the fields' variables. An empty one counts as unset, because shells cannot
// easily unset a variable for a single command.
func (l *loader) readEnvironment() {
	known := append([]string{FileVariable}, l.in.Others...)
	for _, f := range l.fields {
		name := f.variable()
		known = append(known, name)
		if text := l.env[name]; text != "" {
			l.assign(f, text, name, 0)
		}
	}
	for name := range l.env {
		if strings.HasPrefix(name, envPrefix) && !slices.Contains(known, name) {
			if near := userinput.Nearest(name, known); near != "" {
				name += " (did you mean " + near + "?)"
			}
			l.unknown = append(l.unknown, name)
		}
	}
	slices.Sort(l.unknown)
}

func (l *loader) readFlags() {
	for _, given := range l.in.Flags {
		f := l.named(given.Path)
		if f == nil {
			l.faults = append(l.faults, Fault{Path: given.Path, From: given.Name, Message: l.unknownPath(given.Path)})
			continue
		}
		l.assign(f, given.Value, given.Name, 0)
	}
}

func (l *loader) unknownPath(path string) string {
	var names []string
	for _, f := range l.fields {
		names = append(names, f.path)
	}
	return unknownKey(path, names)
}

func unknownKey(key string, names []string) string {
	if near := userinput.Nearest(key, names); near != "" {
		return "no such key; did you mean " + near + "?"
	}
	return "no such key"
}

// data defaults the data directory by the XDG rules, and makes its path absolute.
func (l *loader) data(c *Config) {
	f := l.named("data")
	var err error
	if c.Data == "" {
		f.origin, f.line = Default, 0
		c.Data, err = contexts.DataDir(func(name string) string { return l.env[name] })
	}
	if err == nil {
		c.Data, err = filepath.Abs(c.Data)
	}
	if err != nil {
		l.fault(f, err.Error())
	}
}

// Change is a setting that differs between two results.
type Change struct {
	Path, Old, New string
	Live           bool
}

// Changes returns the settings that differ between from and to.
func Changes(from, to *Result) []Change {
	var out []Change
	for i, s := range to.Settings { // both have all settings, in the same order
		if old := from.Settings[i]; old.Value != s.Value {
			out = append(out, Change{Path: s.Path, Old: old.Value, New: s.Value, Live: s.Live})
		}
	}
	return out
}
