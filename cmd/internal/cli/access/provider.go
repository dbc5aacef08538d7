// SPDX-License-Identifier: Apache-2.0

package access

import (
	"cmp"
	"context"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/exit"
	"margay.dev/controlplane/identity"
	"margay.dev/wire/control"
)

type providerFlags struct {
	issuer, audience, idClaim, caFile string
	mappings, block, unblock          []string
	audienceClaim                     string
}

func (f *providerFlags) define(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.issuer, "issuer", "", "the issuer's URL, exactly as in its tokens")
	flags.StringVar(&f.audience, "audience", "", "the client id or API name that tokens must be issued for")
	flags.StringVar(&f.audienceClaim, "audience-claim", "", "the claim that holds the audience if a token has no aud, such as client_id for Cognito")
	flags.StringVar(&f.idClaim, "id-claim", "", "the claim that names the user and replaces {id} (default sub)")
	flags.StringVar(&f.caFile, "issuer-ca", "", "file of the CA certificates that verify the issuer (default: the system's)")
	flags.StringArrayVar(&f.mappings, "map", nil, "CLAIM=VALUE:ROLE gives the role to matching users; repeatable, and replaces all mappings")
	flags.StringArrayVar(&f.block, "block", nil, "a user to refuse; repeatable")
}

// apply changes the settings that were given.
func (f *providerFlags) apply(cmd *cobra.Command, p *control.ProviderSpec) error {
	if cmd.Flags().Changed("audience-claim") { // an empty one removes it
		p.AudienceClaim = f.audienceClaim
	}
	p.Issuer, p.Audience, p.IDClaim = cmp.Or(f.issuer, p.Issuer), cmp.Or(f.audience, p.Audience), cmp.Or(f.idClaim, p.IDClaim)
	p.Blocked = slices.DeleteFunc(append(p.Blocked, f.block...), func(user string) bool {
		return slices.ContainsFunc(f.unblock, func(name string) bool {
			return name == user || (strings.Contains(name, "@") && strings.EqualFold(name, user))
		})
	})
	if f.caFile != "" {
		pem, err := identity.ReadPEM(f.caFile)
		if err != nil {
			return exit.Misuse("--issuer-ca: %w", err)
		}
		p.CA = string(pem)
	}
	if len(f.mappings) > 0 {
		p.Mappings = nil
	}
	for _, text := range f.mappings {
		claim, rest, _ := strings.Cut(text, "=")
		value, role, found := strings.CutLast(rest, ":")
		if !found {
			return exit.Misuse("--map %q: want CLAIM=VALUE:ROLE, such as groups=engineering:reader", text)
		}
		p.Mappings = append(p.Mappings, control.RoleMapping{Claim: claim, Value: value, Role: role})
	}
	return nil
}

func providerRow(p control.Provider) []any {
	var mappings []string
	for _, m := range p.Mappings {
		mappings = append(mappings, m.Claim+"="+m.Value+":"+m.Role)
	}
	audience := p.Audience
	if p.AudienceClaim != "" {
		audience += " (or in " + p.AudienceClaim + ")"
	}
	return []any{p.Name, p.Issuer, audience, strings.Join(mappings, " "), strings.Join(p.Blocked, ",")}
}

func (a *app) providerCommand() *cobra.Command {
	k := resourceKind[control.ProviderSpec, control.Provider]{
		app: a, noun: "provider", sample: "acme/sso", bind: a.onTenant, header: "NAME ISSUER AUDIENCE MAPPINGS BLOCKED", row: providerRow,
		open: func(c connect.Call) control.Resources[control.ProviderSpec, control.Provider] {
			return c.Providers(c.Tenant)
		},
	}
	var f providerFlags
	create := k.command("create", "Let a tenant accept the ID tokens of an OpenID Connect issuer", "add")
	create.Example = command.Examples("provider create acme/sso --issuer https://login.example.com --audience margay",
		"--map groups=engineering:reader", "--id-claim email --map hd=example.com:reader")
	f.define(create)
	a.onTenant(create, func(ctx context.Context, c connect.Call) error {
		spec := control.ProviderSpec{Name: c.Name}
		if err := f.apply(create, &spec); err != nil {
			return err
		}
		doc, err := c.Providers(c.Tenant).Create(ctx, spec)
		return k.ready(c, doc, err)
	})
	update := k.command("update", "Change a provider; taking access away revokes all of its tokens")
	update.Example = command.Examples("provider update acme/sso", "--block ada", "--map groups=support:reader")
	f.define(update)
	update.Flags().StringArrayVar(&f.unblock, "unblock", nil, "a user to accept again; repeatable")
	a.onTenant(update, func(ctx context.Context, c connect.Call) error {
		doc, err := c.Providers(c.Tenant).Get(ctx, c.Name)
		if err == nil {
			err = f.apply(update, &doc.ProviderSpec)
		}
		if err == nil {
			doc, err = c.Providers(c.Tenant).Replace(ctx, c.Name, doc.Version, doc.ProviderSpec)
		}
		return k.ready(c, doc, err)
	})
	return command.Parent("provider", "Manage single sign-on with OpenID Connect", create, update, k.list(), k.info(),
		k.remove("delete", "Delete a provider and revoke its tokens"))
}

// maxIDToken bounds what is read from standard input, in bytes.
const maxIDToken = 64 << 10

func (a *app) tokenCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "token", Short: "Print a short-lived token for curl or MARGAY_TOKEN", Args: cobra.NoArgs,
		Long: `Exchange the context's API key for a token that is valid for up to 15 minutes. With --provider,
exchange the OpenID Connect ID token on standard input instead.`,
		Example: command.Examples("token", "", "--provider acme/sso < id-token.txt"),
	}
	provider := cmd.Flags().String("provider", "", "TENANT/NAME of the provider that issued the ID token")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return a.Conn.WithREST(func(c *control.Client) error {
			res, err := a.exchange(cmd.Context(), c, *provider)
			if err != nil {
				return err
			}
			return a.PrintOutcome(res, res.Token, res.Token)
		})
	}
	return cmd
}

func (a *app) exchange(ctx context.Context, c *control.Client, provider string) (res control.TokenResponse, err error) {
	if provider == "" {
		return c.Exchange(ctx)
	}
	tenant, name, ok := strings.Cut(provider, "/")
	if !ok || a.Streams.InTerminal {
		return res, exit.Misuse("want --provider TENANT/NAME, and the ID token piped to standard input")
	}
	idToken, err := io.ReadAll(transform.NewReader(io.LimitReader(a.Streams.In, maxIDToken), unicode.BOMOverride(transform.Nop)))
	if err != nil {
		return res, exit.Misuse("read the ID token: %w", err)
	}
	return c.Tenancy().ExchangeIDToken(ctx, tenant, name, strings.TrimSpace(string(idToken)))
}
