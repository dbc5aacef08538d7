// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// settingsText lists the settings that an update of a group sets, by their names in the REST API. Those that
// can delete messages come first, so that a cut leaves them. Of a filter it gives only the number of parts,
// because keys are contents.
func settingsText(s *batch.GroupSettings, keep batch.GroupFields) string {
	settings := control.NewGroupSettings(s)
	var first, rest, last []string
	for _, setting := range control.GroupSettingList() {
		value := setting.Get(&settings)
		if value == nil || keep&setting.Keep != 0 {
			continue
		}
		switch value := value.(type) {
		case control.KeyFilter:
			first = append(first, fmt.Sprint("filter_parts=", s.Filter.Len()))
		case control.Throttle:
			first = append(first, throttleText(&value))
		case []control.Duration: // it can be long
			delays := strings.ReplaceAll(strings.Trim(fmt.Sprint(value), "[]"), " ", "+")
			last = append(last, setting.Name+"="+cmp.Or(delays, "none"))
		default:
			text := fmt.Sprintf("%s=%v", setting.Name, value)
			if setting.Lowering != "" {
				first = append(first, text)
			} else {
				rest = append(rest, text)
			}
		}
	}
	return strings.Join(slices.Concat(first, rest, last), " ")
}

// throttleText lists the limits as in "max_running=4 rate=100/1m".
func throttleText(t *control.Throttle) string {
	if *t == (control.Throttle{}) {
		return "throttle=none"
	}
	return strings.NewReplacer(", ", " ", " ", "=").Replace(t.String())
}
