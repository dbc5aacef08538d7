// SPDX-License-Identifier: Apache-2.0

package access

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/cli/registries"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/cmd/internal/cli/warn"
	"margay.dev/cmd/internal/exit"
	"margay.dev/controlplane/identity"
	"margay.dev/internal/userinput"
	"margay.dev/wire/control"
)

func (a *app) keyCommand() *cobra.Command {
	k := resourceKind[control.APIKeySpec, control.APIKey]{
		app: a, noun: "key", sample: "shop --tenant acme", bind: a.onTenant, header: "NAME EXPIRES LAST-USED ROLES GRANTS KAFKA-LOGINS",
		open: func(c connect.Call) control.Resources[control.APIKeySpec, control.APIKey] { return c.Keys(c.Tenant) },
		row: func(k control.APIKey) []any {
			cells := []any{k.Name, human.TimeOr(k.ExpiresAt, "never"), human.TimeOr(k.LastUsedAt, "never"), strings.Join(k.Roles, ","), (*grantList)(&k.Grants)}
			if logins := loginsText(k.KeyLogins); logins != "" { // the raw rows of other keys must keep their five fields
				cells = append(cells, logins)
			}
			return cells
		},
	}
	create := k.command("create", "Create an API key", "add")
	create.Long = `The key is printed once, or saved with --context-out or --key-out. If the file of --key-out already
holds the key of this name, the command succeeds and changes nothing, not even the key's grants or logins.`
	create.Example = command.Examples("key create",
		"shop --tenant acme --grant 'publish:prod/orders' --context-out shop.yaml",
		"acme/sensor-1 --role device --expires-in 90d --key-out sensor-1.key",
		"prometheus --grant metrics --expires-in 0 --key-out prometheus.key")
	var spec control.APIKeySpec
	var life control.Duration
	grantFlag(create, &spec.Grants)
	flags := create.Flags()
	flags.StringSliceVar(&spec.Roles, "role", nil, "a role of the tenant; repeatable")
	flags.Var((*command.Duration)(&life), "expires-in", "lifetime of the key; 0 means that it never expires (default 365d)")
	loginFlags(create, &spec.KeyLogins)
	file := flags.String("context-out", "", "file to save a context with the key to, instead of printing the key; - prints the context")
	keyFile := flags.String("key-out", "", "file to save the key alone to, instead of printing it")
	a.onTenant(create, func(ctx context.Context, c connect.Call) error {
		spec.Name, spec.ExpiresIn = c.Name, command.Given(flags, "expires-in", life)
		a.adviseOnSubject(spec.Subject)
		if *keyFile == "-" || (*keyFile != "" && *file != "") {
			return exit.Misuse("--key-out needs a file, and cannot be combined with --context-out")
		}
		if key, ok := savedKey(ctx, c, *keyFile); ok {
			return a.PrintOutcome(key, c.Name, "key "+c.FullName()+" is already in "+*keyFile)
		}
		return a.createKey(ctx, c, spec, *file, *keyFile)
	})
	return command.Parent("key", "Create, list and revoke API keys", create, a.keyUpdate(k), k.list(), k.info(),
		k.remove("revoke", "Revoke an API key and end its connections", "delete"))
}

// savedKey returns the key that c names, and whether file holds it.
func savedKey(ctx context.Context, c connect.Call, file string) (control.APIKey, bool) {
	text, _ := userinput.ReadText(file) // an unreadable file holds no key
	id, ok := identity.KeyID(strings.TrimSpace(string(text)))
	if !ok {
		return control.APIKey{}, false
	}
	key, err := c.Keys(c.Tenant).Get(ctx, c.Name)
	return key, err == nil && key.ID == id
}

func (a *app) createKey(ctx context.Context, c connect.Call, spec control.APIKeySpec, contextFile, keyFile string) error {
	file := cmp.Or(contextFile, keyFile)
	if old, err := control.LoadContext(file); err == nil && old.APIKey != "" && old.APIKey == c.Target.APIKey {
		return exit.Misuse("%s holds the key in use: choose another file", file)
	}
	key, err := c.Keys(c.Tenant).Create(ctx, spec)
	if err != nil {
		return err
	}
	if len(key.Grants)+len(key.Roles) == 0 {
		a.Advise("the key has neither --grant nor --role, so it has no permissions")
	}
	summary := fmt.Sprintf("key %s is ready and expires %s", c.FullName(), human.TimeOr(key.ExpiresAt, "never"))
	if file == "" {
		warn.FromServer(a.Terminal, key.Warnings)
		a.Note("%s; it will not be shown again", summary)
		return a.PrintOutcome(key, key.Secret, key.Secret)
	}
	saved := c.Target.Context
	saved.Name, saved.APIKey = c.Name, key.Secret
	saved.Tenant, saved.Namespace = defaultScope(ctx, c, key)
	saved.SchemaRegistry = registries.WithoutLogin(saved.SchemaRegistry) // the key's holder must not get the operator's password
	onlyLocal := !slices.ContainsFunc(connect.SplitURLs(saved.HTTP), connect.IsRemoteURL)
	if contextFile != "" && onlyLocal && slices.ContainsFunc(connect.WithSchemes(saved.Addresses), connect.IsRemoteURL) {
		a.Advise("warning: use this context only on this machine: its control plane is at %s. "+
			"For other machines, restart the node with --http 0.0.0.0:PORT.", saved.HTTP)
	}
	if r := saved.SchemaRegistry; contextFile != "" && r != nil && r.Builtin && len(saved.Addresses) > 1 && !strings.Contains(r.URL, ",") {
		a.Advise("warning: the context names the schema registry of only one broker. To outlast that broker, " +
			"name the others too: `margay --context FILE context registry URL,URL --builtin`")
	}
	switch file {
	case "-":
		warn.FromServer(a.Terminal, key.Warnings)
		a.Note("%s; it will not be shown again", summary)
		text, err := saved.Text()
		return errors.Join(err, a.Raw(text))
	case keyFile:
		summary, err = summary+"; it is in ", identity.SaveKey(file, key.Secret)
	default:
		summary, err = summary+"; its context is in ", control.SaveContext(file, &saved)
	}
	if err != nil {
		// Nobody has the secret, so the key would only block its name.
		if kept := c.Keys(c.Tenant).Delete(ctx, c.Name, key.Version); kept != nil {
			return &exit.Error{Err: errors.Join(err, kept), Data: "the key was created", Do: "run `margay key revoke " + c.FullName() + "`"}
		}
		return &exit.Error{Err: err, Code: exit.Refused, Data: "the new key could not be saved and was revoked", Do: "choose another file"}
	}
	warn.FromServer(a.Terminal, key.Warnings)
	key.Secret = ""
	return a.PrintOutcome(key, c.Name, summary+file)
}

// defaultScope returns the one tenant and namespace that a key's grants name, or else its own and the default one.
func defaultScope(ctx context.Context, c connect.Call, key control.APIKey) (tenant, namespace string) {
	grants := key.Grants
	for _, name := range key.Roles {
		role, _ := c.Roles(c.Tenant).Get(ctx, name) // the namespace is only a convenience
		grants = slices.Concat(grants, role.Grants)
	}
	return control.SoleTenant(c.Tenant, grants), control.SoleNamespace(grants)
}

func (a *app) signingKeyCommand() *cobra.Command {
	show := func(keys ...control.SigningKey) error {
		return terminal.PrintItems(a.Terminal, keys, "ID STATE ACTIVE-AT", func(k control.SigningKey) []any { return []any{k.ID, k.State, human.TimeOr(k.ActiveAt, "")} })
	}
	list := a.Conn.OnCluster(&cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Short: "List the keys that sign and verify tokens", Args: cobra.NoArgs,
		Example: command.Examples("signing-key list", "", "--output json"),
	}, func(ctx context.Context, c connect.Call) error {
		keys, err := c.SigningKeys(ctx)
		if err != nil {
			return err
		}
		return show(keys...)
	})
	rotate := &cobra.Command{
		Use: "rotate", Short: "Create the next signing key; existing tokens stay valid", Args: cobra.NoArgs, Annotations: command.Writes(),
		Example: command.Examples("signing-key rotate", "", "--delay 0"),
	}
	var delay control.Duration
	rotate.Flags().Var((*command.Duration)(&delay), "delay", "time for verifiers to learn the key before it signs (default 1m)")
	a.Conn.OnCluster(rotate, func(ctx context.Context, c connect.Call) error {
		key, err := c.RotateSigningKey(ctx, control.Rotation{Delay: command.Given(rotate.Flags(), "delay", delay)})
		if err != nil {
			return err
		}
		return show(key)
	})
	revoke := a.Conn.OnCluster(&cobra.Command{
		Use: "revoke ID", Short: "Revoke a leaked signing key and all tokens that it signed", Args: cobra.ExactArgs(1), Annotations: command.Writes(),
		Example: command.Examples("signing-key revoke 5f0c1e9a7b3d2c48", "", "--output json"),
	}, func(ctx context.Context, c connect.Call) error {
		if err := c.RevokeSigningKey(ctx, c.Name); err != nil {
			return err
		}
		return a.PrintOutcome(map[string]string{"revoked": c.Name}, c.Name, "signing key "+c.Name+" was revoked")
	})
	return command.Parent("signing-key", "Rotate the keys that sign tokens", rotate, list, revoke)
}
