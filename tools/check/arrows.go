// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"go/parser"
	"go/token"
	"path"
	"slices"
	"strconv"
	"strings"
)

// arrow lists the Margay packages that those below a folder may import, in addition to their own
// folder. The longest matching folder applies.
type arrow struct {
	folder string
	may    []string
}

// arrows is the table of allowed imports. ARCHITECTURE.md gives the reasons.
var arrows = []arrow{
	// level 0
	{"wire", nil},
	{"router", nil},
	{"storage", []string{"wire/batch", "wire/wait"}},
	{"internal", []string{"wire", "router"}},
	// level 1: never each other
	{"client", []string{"wire", "router"}},
	{"broker", []string{"internal", "wire", "router", "storage"}},
	{"broker/shard", []string{"wire/batch", "wire/code", "router", "storage/keyindex", "broker/group", "broker/internal/clock/timetable"}},
	{"broker/replica", []string{"wire/batch", "wire/control", "internal/brokerapi"}},
	{"broker/group", []string{"wire/batch", "wire/code", "router", "broker/internal/indexes/keyfilter"}},
	{"controlplane", []string{"internal", "wire", "router"}},
	{"controlplane/api", []string{"internal", "wire", "router", "controlplane", "client"}}, // some routes need the brokers
	{"controlplane/manifest", []string{"internal", "wire", "client"}},
	{"kafka", []string{"internal", "wire", "router"}},
	{"kafka/internal/explore", []string{"wire", "kafka", "broker/shard", "cluster/tests/explore"}}, // tests of both sides' cores
	{"schemas", []string{"internal", "wire", "client"}},
	{"schemas/internal/format", nil},
	// level 2
	{"gateway", []string{"internal", "client", "wire", "controlplane/api", "schemas"}},
	{"node", []string{"internal", "wire", "router", "storage", "client", "broker", "controlplane", "kafka", "schemas"}},
	{"cluster", []string{"internal", "wire", "router", "storage", "client", "broker", "controlplane", "node", "schemas"}},
	{"cluster/internal/history", nil},
	{"cluster/load", nil}, // the same for all systems; adapters meet it, it meets none
	{"cluster/load/margay", []string{"wire", "router", "client", "cluster"}},
	{"cluster/load/disk", []string{"wire/batch", "storage", "cluster/load"}},
	{"otelmargay", []string{"client"}},
	// level 3
	{"transfer", []string{"internal", "wire", "router", "storage", "client", "broker", "controlplane", "node", "cluster", "kafka/reconcile", "kafka/importapi", "schemas"}},
	{"cmd", []string{
		"wire", "router", "storage", "client", "broker", "controlplane", "node", "gateway", "cluster", "examples/data", "kafka/reconcile",
		"kafka/importapi", "transfer", "schemas", "internal",
	}},
	{"bench", []string{"internal", "wire", "router", "storage", "client", "broker", "controlplane", "node", "cluster", "examples/data"}},
	{"examples", []string{"client", "cluster", "otelmargay", "wire"}},
	{"examples/data", nil},
	{"examples/guide", []string{"client", "cluster", "node", "wire", "examples", "controlplane/postgrestest"}},            // tests the SQL of a fence
	{"examples/shop", []string{"client", "cluster", "otelmargay", "wire", "controlplane/postgrestest", "internal/ports"}}, // its tests need a Postgres and ports
}

// ban lists the external packages that the code below some folders may not import.
type ban struct {
	folders, except []string
	imports         []string // a trailing slash bans all packages below
	inTests         bool     // the ban applies to tests too
	because         string
}

var bans = []ban{
	{
		folders: []string{""},
		imports: []string{"math/rand"},
		inTests: true,
		because: "use math/rand/v2 with an injected *rand.Rand",
	},
	{
		folders: []string{"router", "broker/shard", "broker/replica", "broker/group", "client/internal/prefetch", "client/internal/process"},
		imports: []string{"net", "net/", "os", "os/", "sync", "context"},
		because: "a core is stepped by one goroutine and does no I/O",
	},
	{
		folders: []string{"internal/brokerapi"},
		imports: []string{"net", "net/http", "net/http/", "os", "os/", "context"},
		because: "the core broker/replica imports this package, so it does no I/O",
	},
	{
		folders: []string{"wire", "storage", "router"},
		except:  []string{"wire/session", "wire/control", "wire/netdial"},
		imports: []string{"net", "net/http", "net/http/"},
		because: "formats and logs know no sockets",
	},
	{
		folders: []string{"wire"},
		except:  []string{"wire/session", "wire/control", "wire/netdial", "wire/await", "wire/wait", "wire/code"}, // code turns the errors of context and os into ours
		imports: []string{"os", "os/", "context"},
		because: "a format is bytes in, values out",
	},
	{
		folders: []string{"wire/await", "wire/wait"},
		imports: []string{"os", "os/"},
		because: "waiting needs a context, but no files",
	},
	{
		folders: []string{""},
		except:  []string{"wire/session", "cluster/tests/bubble", "bench"},
		imports: []string{"github.com/quic-go/quic-go", "github.com/quic-go/quic-go/"},
		because: "only wire/session speaks QUIC",
	},
}

const cliFolder = "cmd/internal/cli"

// cliParts are the packages below cliFolder that its other packages may import. The rest are families of
// commands, which only cliFolder itself imports.
var cliParts = []string{"command", "connect", "family", "human", "publish", "records", "registries", "terminal", "warn"}

const ours = "margay.dev/"

// linkedByApplications lists the modules that an application downloads with the client. They must
// not depend on the module internal, not even in their tests.
var linkedByApplications = []string{"client", "wire", "router", "otelmargay"}

const noSharedInternal = "applications link this module, so it must not depend on " + ours + "internal"

// checkRequirements finds the go.mod files of [linkedByApplications] that name the module internal.
// It also finds a dependency through another module, which go.mod lists as indirect.
func checkRequirements(t *tree) []finding {
	var found []finding
	for _, module := range linkedByApplications {
		name := module + "/go.mod"
		if slices.Contains(strings.Fields(t.files[name]), ours+"internal") {
			found = append(found, finding{path: name, message: noSharedInternal})
		}
	}
	return found
}

// checkArrows holds every import of every Go file to the tables above.
func checkArrows(t *tree) []finding {
	var found []finding
	for _, name := range t.named(".go") {
		fset := token.NewFileSet()
		file, err := parser.ParseFile(fset, name, t.files[name], parser.ImportsOnly)
		if err != nil {
			found = append(found, finding{path: name, message: err.Error()})
			continue
		}
		for _, spec := range file.Imports {
			imported, err := strconv.Unquote(spec.Path.Value)
			if err != nil {
				continue // the parser accepted it, so the compiler will refuse it
			}
			if problem := checkImport(name, imported); problem != "" {
				found = append(found, finding{path: name, line: fset.Position(spec.Pos()).Line, message: problem})
			}
		}
	}
	return found
}

func checkImport(file, imported string) string {
	from := path.Dir(file)
	if to, ok := strings.CutPrefix(imported, ours); ok {
		if inside(from, "tools") {
			return "" // outside the workspace, so no arrow applies
		}
		if strings.HasSuffix(file, "_test.go") && inside(from, "gateway") && (inside(to, "cluster") || to == "node" || to == "controlplane") {
			return "" // the gateway's tests need servers
		}
		if !strings.HasSuffix(file, "_test.go") && reachesIntoCLI(from, to) {
			return fmt.Sprintf("imports %s: families of commands share only %s", imported, strings.Join(cliParts, ", "))
		}
		return checkArrow(from, to)
	}
	for _, b := range bans {
		if strings.HasSuffix(file, "_test.go") && !b.inTests {
			continue
		}
		if b.bans(from, imported) {
			return fmt.Sprintf("imports %s: %s", imported, b.because)
		}
	}
	return ""
}

// reachesIntoCLI reports whether a package below cliFolder imports a family of commands.
func reachesIntoCLI(from, to string) bool {
	name, below := strings.CutPrefix(to, cliFolder+"/")
	return below && strings.HasPrefix(from, cliFolder+"/") && !slices.Contains(cliParts, name)
}

func checkArrow(from, to string) string {
	module, _, _ := strings.Cut(from, "/")
	if inside(to, "internal") && slices.Contains(linkedByApplications, module) {
		return fmt.Sprintf("imports %s: %s", ours+to, noSharedInternal)
	}
	var a arrow
	for _, other := range arrows {
		if inside(from, other.folder) && len(other.folder) > len(a.folder) {
			a = other
		}
	}
	if a.folder == "" {
		return fmt.Sprintf("imports %s, and the import table of tools/check does not know %s", ours+to, from)
	}
	if inside(to, a.folder) || slices.ContainsFunc(a.may, func(m string) bool { return inside(to, m) }) {
		return ""
	}
	return fmt.Sprintf("imports %s: %s may import %s and itself only", ours+to, a.folder, strings.Join(a.may, ", "))
}

func (b ban) bans(from, imported string) bool {
	within := func(folder string) bool { return inside(from, folder) }
	if !slices.ContainsFunc(b.folders, within) || slices.ContainsFunc(b.except, within) {
		return false
	}
	return slices.ContainsFunc(b.imports, func(i string) bool {
		return imported == i || (strings.HasSuffix(i, "/") && strings.HasPrefix(imported, i))
	})
}

// inside reports whether a path is the folder or is below it. The folder "" contains every path.
func inside(name, folder string) bool {
	return folder == "" || name == folder || strings.HasPrefix(name, folder+"/")
}
