// SPDX-License-Identifier: Apache-2.0

package sweep

import (
	"fmt"
	"slices"
	"strings"
)

// Exit counts the exits of an application with one code, if the sweep has not caused them.
type Exit struct {
	App   string `json:"app"`
	Code  int    `json:"code"`
	Times int    `json:"times"`
	// Output is the last line of the application's output at the first of them.
	Output string `json:"output,omitempty"`
}

func (e Exit) String() string {
	text := fmt.Sprintf("%s exited by itself with %d", e.App, e.Code)
	if e.Times > 1 {
		text += fmt.Sprintf(", %d times", e.Times)
	}
	if e.Output != "" {
		text += fmt.Sprintf(" (%.200s)", e.Output)
	}
	return text
}

// noteExit counts an exit that the sweep has not caused. The application's output is in the file log.
func (a *app) noteExit(code int, log string) {
	if i := slices.IndexFunc(a.exits, func(e Exit) bool { return e.Code == code }); i >= 0 {
		a.exits[i].Times++
		return
	}
	output := tail(log)
	output = output[strings.LastIndexByte(output, '\n')+1:]
	if strings.HasPrefix(output, notePrefix) { // this run has printed nothing
		output = ""
	}
	a.exits = append(a.exits, Exit{App: a.name, Code: code, Times: 1, Output: output})
}

// describeExits returns the exits as the end of an error message.
func describeExits(exits []Exit) (text string) {
	for _, e := range exits {
		text += "; " + e.String()
	}
	return text
}
