// SPDX-License-Identifier: Apache-2.0

package control

import "strings"

// KafkaImportSource is the topic config that shows Log.ImportSource.
const KafkaImportSource = "margay.import.source"

// ImportSourceRule describes the values that [ValidImportSource] accepts.
const ImportSourceRule = "1 to 255 characters of printable ASCII, without spaces and semicolons"

const maxImportSource = 255

// ValidImportSource reports whether text follows [ImportSourceRule].
func ValidImportSource(text string) bool {
	forbidden := func(c rune) bool { return c <= ' ' || c > '~' || c == ';' }
	return text != "" && len(text) <= maxImportSource && !strings.ContainsFunc(text, forbidden)
}

// Importing reports whether only an importer may write to the log.
func (l *Log) Importing() bool { return l.ImportSource != "" }

func (l *Log) validateImportSource(ps *problems) {
	switch {
	case !l.Importing():
	case !ValidImportSource(l.ImportSource):
		ps.add("import_source", "%.100q is not %s", l.ImportSource, ImportSourceRule)
	case l.Storage == StorageMemory:
		ps.add("import_source", "needs storage %q: a log in memory loses its records at a restart", StorageDisk)
	}
}

// applyImportSource only lets an import end. If one could begin later, a broker that had not seen the change
// would give an ordinary producer the offsets of the source's records.
func (p *LogPatch) applyImportSource(l *Log, fixed *problems) {
	switch {
	case p.ImportSource == nil || *p.ImportSource == l.ImportSource:
	case *p.ImportSource == "":
		l.ImportSource = ""
	default:
		fixed.add("import_source", "can be set only at creation: delete the %s, and import it again", l.Preset)
	}
}
