// SPDX-License-Identifier: Apache-2.0

package access

import (
	"bufio"
	"context"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/exit"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

// maxKeyInput bounds what is read from standard input, in bytes.
const maxKeyInput = 1 << 10

func loginFlags(cmd *cobra.Command, l *control.KeyLogins) {
	flags := cmd.Flags()
	flags.BoolVar(&l.SCRAM, "scram", false, "let Kafka clients use the key as a SCRAM password")
	flags.StringVar(&l.Subject, "subject", "", "subject of the Kafka client certificates that act as the key, such as CN=shop,O=Acme. "+
		"For certificates without a subject, URI:NAME or DNS:NAME")
	flags.StringVar(&l.SubjectNamespace, "subject-namespace", "", "namespace of those clients (default: the only one that the grants name, or else default)")
}

// adviseOnSubject points out a subject whose order is unclear. The control plane refuses an invalid one.
func (a *app) adviseOnSubject(text string) {
	if _, err := brokerapi.ParseSubject(text); err == nil && brokerapi.HasUnclearOrder(text) {
		a.Advise("the subject is read in the order of RFC 2253 and keytool; if OpenSSL printed it, put subject= before it, or it will not match")
	}
}

func loginsText(l control.KeyLogins) string {
	var all []string
	if l.SCRAM {
		all = append(all, "SCRAM")
	}
	if l.Subject != "" {
		all = append(all, l.Subject+" in "+l.SubjectNamespace)
	}
	return strings.Join(all, "; ")
}

func (a *app) keyUpdate(k resourceKind[control.APIKeySpec, control.APIKey]) *cobra.Command {
	cmd := k.command("update", "Change how Kafka clients log in as an API key")
	cmd.Long = `--scram reads the key from standard input, because the cluster has only its hash. --scram=false and
--subject '' remove a login, and end its connections. The key and its grants stay the same.`
	cmd.Example = command.Examples("key update", "shop --scram < shop.key", "acme/shop --subject CN=shop,O=Acme", "shop --scram=false")
	var want control.KeyLogins
	loginFlags(cmd, &want)
	return a.onTenant(cmd, func(ctx context.Context, c connect.Call) (err error) {
		a.adviseOnSubject(want.Subject)
		update := control.KeyUpdate{
			SCRAM:            command.Given(cmd.Flags(), "scram", want.SCRAM),
			Subject:          command.Given(cmd.Flags(), "subject", want.Subject),
			SubjectNamespace: want.SubjectNamespace,
		}
		if want.SubjectNamespace != "" && want.Subject == "" {
			return exit.Misuse("--subject-namespace needs --subject, which `margay key info` shows")
		}
		if update.SCRAM == nil && update.Subject == nil {
			return exit.Misuse("--scram or --subject is required")
		}
		if want.SCRAM {
			if update.Secret, err = a.readKey(); err != nil {
				return err
			}
		}
		key, err := c.UpdateKey(ctx, c.Tenant, c.Name, update)
		if err != nil {
			return err
		}
		if want.SCRAM {
			a.Warn("a backup from before the key had SCRAM holds a hash that works as its SCRAM-SHA-256 password: guard it, or offer only SCRAM-SHA-512")
		}
		return a.PrintOutcome(key, c.Name, "key "+c.FullName()+" has the Kafka logins: "+strings.TrimSuffix("PLAIN; "+loginsText(key.KeyLogins), "; "))
	})
}

// readKey reads one line, so that a key that is pasted into a terminal needs no end of file.
func (a *app) readKey() (string, error) {
	a.Note("reading the key from standard input")
	lines := bufio.NewScanner(transform.NewReader(io.LimitReader(a.Streams.In, maxKeyInput), unicode.BOMOverride(transform.Nop)))
	lines.Scan()
	key := strings.TrimSpace(lines.Text())
	if lines.Err() == nil && !strings.HasPrefix(key, control.APIKeyPrefix) {
		return "", exit.Misuse("--scram needs the API key on standard input")
	}
	return key, lines.Err()
}
