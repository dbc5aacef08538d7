// SPDX-License-Identifier: Apache-2.0

package registries

import (
	"net/url"
	"strings"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/exit"
	"margay.dev/internal/userinput"
	"margay.dev/schemas/rest"
	"margay.dev/wire/control"
)

// LoginHelp is the part of a command's help that explains the login to an external registry.
const LoginHelp = `A login goes in the URL, as in https://USER:PASSWORD@HOST. To keep the password off the command line,
write https://USER@HOST and give --password-file.`

// AddPasswordFileFlag defines --password-file, for [Opener.External].
func AddPasswordFileFlag(cmd *cobra.Command) *string {
	return cmd.Flags().String("password-file", "", "file with the password of the URL's user")
}

// External returns the registry at f.URL, with the password from a file if one is named.
func (o *Opener) External(f Flags, passwordFile string) (*control.SchemaRegistry, error) {
	if f.URL == "" {
		return nil, exit.Misuse("the registry's URL is empty")
	}
	home := o.getenv("HOME")
	if passwordFile == "" {
		return f.Registry(home, nil)
	}
	password, err := userinput.ReadText(userinput.ExpandHome(passwordFile, home))
	if err != nil {
		return nil, exit.Misuse("--password-file: %w", err)
	}
	addresses := strings.Split(f.URL, ",")
	for i, address := range addresses {
		u, err := url.Parse(strings.TrimSpace(address))
		if err != nil || u.User.Username() == "" {
			return nil, exit.Misuse("--password-file requires a URL with a user, as in https://USER@HOST")
		}
		u.User = url.UserPassword(u.User.Username(), strings.TrimRight(string(password), "\r\n"))
		addresses[i] = strings.ReplaceAll(u.String(), ",", "%2C")
	}
	f.URL = strings.Join(addresses, ",")
	return f.Registry(home, nil)
}

// WithoutLogin returns a registry that others may see, or nil if r is nil or invalid.
func WithoutLogin(r *control.SchemaRegistry) *control.SchemaRegistry {
	if r == nil {
		return nil
	}
	c, err := rest.New(rest.Config{URL: r.URL})
	if err != nil {
		return nil
	}
	public := *r
	public.URL = c.String()
	return &public
}
