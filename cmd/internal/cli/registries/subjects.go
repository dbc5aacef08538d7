// SPDX-License-Identifier: Apache-2.0

package registries

import (
	"errors"
	"fmt"
	"strings"

	"margay.dev/cmd/internal/exit"
	"margay.dev/wire/code"
)

// CheckSubject refuses the names that would lead to another route. An empty one, as from an unset variable,
// would change the settings of all subjects.
func CheckSubject(subject string) error {
	if strings.TrimSpace(subject) == "" || subject == "." || subject == ".." {
		return exit.Misuse("subject %q: want a name such as orders-value", subject)
	}
	return nil
}

// AboutSubject adds the subject, if any, and advice to a registry's error. It passes nil through.
func AboutSubject(subject string, err error) error {
	if _, advised := errors.AsType[*exit.Error](err); err == nil || advised {
		return err
	}
	f := &exit.Error{Err: err}
	if subject != "" {
		f.Err = fmt.Errorf("subject %s: %w", subject, err)
	}
	switch code.From(err).Code {
	case code.NotFound:
		f.Do = "`margay schema list` lists the subjects, and `margay schema register` adds a schema"
	case code.Conflict:
		f.Do = "change the schema, or the subject's level with `margay schema config`"
	case code.Unavailable, code.Unsupported:
		f.Do = "check that the registry runs at that URL with a trusted certificate; `margay context show` has the context's, " +
			"and `margay context registry` can name several"
	case code.Unauthenticated:
		f.Do = "check the API key and the namespace, or an external registry's user and password"
	case code.BadRequest:
		f.Do = "correct that, and run the command again"
	default: // the code's own remedy applies
	}
	return f
}
