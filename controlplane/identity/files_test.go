// SPDX-License-Identifier: Apache-2.0

package identity_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"margay.dev/controlplane/identity"
)

func TestCertificatesAsEditorsSaveThem(t *testing.T) {
	for name, save := range map[string]func(string) string{
		"BOM and CRLF":    func(s string) string { return "\ufeff" + strings.ReplaceAll(s, "\n", "\r\n") },
		"CR":              func(s string) string { return strings.ReplaceAll(s, "\n", "\r") },
		"indented":        func(s string) string { return "  " + strings.ReplaceAll(s, "\n", "\n  ") },
		"Latin-1 comment": func(s string) string { return "friendlyName: caf\xe9\n" + s },
		"UTF-16":          func(s string) string { return "\xff\xfe" + strings.ReplaceAll(s, "", "\x00")[1:] },
	} {
		dir := t.TempDir()
		_, err := identity.CreateCA(dir, "c")
		err = errors.Join(err, identity.IssueNode(dir, "b1"))
		for _, file := range []string{"ca.crt", "ca.key", "b1.crt", "b1.key"} {
			text, readErr := os.ReadFile(filepath.Join(dir, file))
			err = errors.Join(err, readErr, os.WriteFile(filepath.Join(dir, file), []byte(save(string(text))), 0o600))
		}
		_, loadErr := identity.LoadNode(dir, "b1")
		if err := errors.Join(err, loadErr, identity.IssueNode(dir, "b2")); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
