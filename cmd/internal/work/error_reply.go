// SPDX-License-Identifier: Apache-2.0

package work

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"margay.dev/wire/batch"
)

// ErrorStatuses maps the exit statuses with which a command replies with an error to the error's type.
// If a type is empty, the command's standard error gives it. A pointer to the map is a flag.
type ErrorStatuses map[int]string

// Set adds STATUS or STATUS=TYPE.
func (e *ErrorStatuses) Set(s string) error {
	number, errorType, hasType := strings.Cut(s, "=")
	status, err := strconv.Atoi(number)
	_, repeated := (*e)[status]
	switch {
	case err != nil || status < 1 || status > 255:
		return fmt.Errorf("want STATUS or STATUS=TYPE, with an exit status from 1 to 255 instead of %.40q", number)
	case hasType && (errorType == "" || !batch.ValidErrorType(errorType)):
		return fmt.Errorf("want a type of 1 to %d bytes without control characters", batch.MaxErrorType)
	case repeated:
		return fmt.Errorf("the exit status %d is given twice", status)
	}
	if *e == nil {
		*e = ErrorStatuses{}
	}
	(*e)[status] = errorType
	return nil
}

func (e *ErrorStatuses) String() string {
	var words []string
	for _, status := range slices.Sorted(maps.Keys(*e)) {
		words = append(words, strings.TrimSuffix(fmt.Sprintf("%d=%s", status, (*e)[status]), "="))
	}
	return strings.Join(words, " ")
}

// Type names the flag's value in help.
func (e *ErrorStatuses) Type() string { return "STATUS[=TYPE]" }

// reply returns the error of a command that has exited with the status, after the line on standard error.
func (e *ErrorStatuses) reply(status int, line string) (errorType, message string) {
	if line == "" {
		line = "exit status " + strconv.Itoa(status)
	}
	if errorType = (*e)[status]; errorType != "" {
		return errorType, line
	}
	return SplitError(line)
}

// typePrefix matches the name before a message, as in the last line of a Python traceback. It needs the
// space, so that a URL or a file's position is no type.
var typePrefix = regexp.MustCompile(`^([A-Za-z_][\w.-]*):(?: +|$)`)

// SplitError splits "TYPE: MESSAGE". Any other text is a message without a type.
func SplitError(text string) (errorType, message string) {
	m := typePrefix.FindStringSubmatch(text)
	if m == nil || !batch.ValidErrorType(m[1]) {
		return "", text
	}
	return m[1], text[len(m[0]):]
}
