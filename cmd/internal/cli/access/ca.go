// SPDX-License-Identifier: Apache-2.0

package access

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/exit"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

const (
	// phaseWait bounds the wait for the running nodes to apply a phase of a rotation.
	phaseWait = time.Minute
	phasePoll = 100 * time.Millisecond
)

// updateByHand lists what learns no CA by itself.
const updateByHand = `  - the trust stores of Kafka clients
  - context files, such as those from "margay key create --context-out", and files given to --ca
  - separate gateways, which then need a restart
  - proxies, browsers, probes and Prometheus, if they connect over TLS
  - running Python and TypeScript programs, and Go programs with a fixed token or their own TLS
    configuration, which need a restart
A stored context follows with its next command, so run one with each, such as "margay status".`

const afterRotate = `The signing keys were replaced, and all invitations revoked. The nodes still present certificates from
the old CA. "margay ca status --output raw" prints both CAs. Put them into:
` + updateByHand + `
After a theft, check "margay node list", and every tenant's keys, roles and providers, for any that you
did not create. Then run "margay ca finish".`

const afterFinish = `The nodes no longer trust the old CA, but its holder can pass for a server to a client that does.
"margay ca status --output raw" prints the new CA. Put only that into:
` + updateByHand + `
Take a new backup: earlier ones restore the old CA.`

func (a *app) caCommand() *cobra.Command {
	return command.ParentOf(&cobra.Command{
		Use: "ca", Short: "Show and replace the CA of joined nodes",
		Example: "  margay ca rotate\n  margay ca status --output raw\n  margay ca finish",
	}, a.Conn.OnCluster(&cobra.Command{
		Use: "status", Short: "Show the trusted CAs and the progress of a rotation; --output raw prints their certificates",
		Args: cobra.NoArgs, Example: command.Examples("ca status", "", "--output raw"),
	}, func(ctx context.Context, c connect.Call) error {
		s, err := c.Client.CA(ctx)
		if err != nil {
			return aboutCA(err)
		}
		return a.printCA(s)
	}), a.Conn.OnCluster(&cobra.Command{
		Use: "rotate", Short: "Trust a new CA in addition to the current one, and replace the signing keys",
		Long: `Begin to replace a stolen or expiring CA. If a node was stolen, first remove it, because every member
receives the new CA's key. Revoke its API key if the removal has kept that.

The nodes trust a new CA, but keep their certificates until "margay ca finish". The signing keys are
replaced and all invitations revoked at once. Clients with an API key reconnect by themselves, and a fixed
token must be fetched again. The command lists what you must update by hand.`,
		Args: cobra.NoArgs, Annotations: command.Writes(), Example: command.Examples("ca rotate", "", "--output json"),
	}, func(ctx context.Context, c connect.Call) error {
		return a.changeCA(ctx, c.Client, c.Client.RotateCA, afterRotate)
	}), a.Conn.OnCluster(&cobra.Command{
		Use: "finish", Short: "Reissue the nodes' certificates from the new CA, and drop the old one",
		Long: `End the rotation that "margay ca rotate" began. A client that lacks the new CA can then open no
connection. A node that is down gets the new CA from the others when it returns.`,
		Args: cobra.NoArgs, Annotations: command.Writes(), Example: command.Examples("ca finish", "", "--output json"),
	}, func(ctx context.Context, c connect.Call) error {
		return a.changeCA(ctx, c.Client, c.Client.FinishCARotation, afterFinish)
	}))
}

func aboutCA(err error) error {
	if !errors.Is(err, code.NotFound) {
		return err
	}
	return &exit.Error{
		Err: errors.New("this control plane does not manage its CA: it runs separately"), Code: exit.Refused,
		Do: "see `margay cert --help`",
	}
}

// changeCA begins a phase of a rotation, and waits until the nodes have done their part.
func (a *app) changeCA(ctx context.Context, c *control.Client, begin func(context.Context) (control.CAStatus, error), advice string) error {
	s, err := begin(ctx)
	if err != nil {
		return aboutCA(err)
	}
	waiting, cancel := context.WithTimeout(ctx, phaseWait)
	defer cancel()
	for s.Phase == control.CADistributing || s.Phase == control.CASwitching || len(s.Pending) > 0 {
		if !wait.Sleep(waiting, phasePoll) {
			return unfinishedPhase(s, err)
		}
		var next control.CAStatus
		if next, err = c.CA(waiting); err == nil { // a node may be restarting
			s = next
		}
	}
	_, _ = c.Exchange(ctx) // updates a stored context; otherwise its next command does
	if err := a.printCA(s); err != nil {
		return err
	}
	if len(s.Away) > 0 {
		a.Warn("warning: the nodes that are down are still members, and can fetch the new CA's key. " +
			"If one was stolen, remove it, finish this rotation, and rotate again.")
	}
	a.Warn("%s", a.Lines(advice))
	return nil
}

// unfinishedPhase describes the last known state. last is the error of the last request, if any.
func unfinishedPhase(s control.CAStatus, last error) error {
	err := fmt.Errorf("the rotation was last seen in phase %s, with these nodes pending: %s", s.Phase, strings.Join(s.Pending, ", "))
	return &exit.Error{
		Err: errors.Join(err, last), Code: exit.Refused, Data: "the rotation continues by itself",
		Do: "see `margay ca status` and the logs of those nodes; a node that you stop does not hold it up",
	}
}

func (a *app) printCA(s control.CAStatus) error {
	lines := []string{"phase: " + s.Phase}
	for _, ca := range s.Authorities {
		role := "trusted"
		if ca.Issuing {
			role = "issuing"
		}
		lines = append(lines, fmt.Sprintf("CA %.16s: %s, expires %s", ca.Fingerprint, role, ca.ExpiresAt.Format(time.DateOnly)))
	}
	if len(s.Pending) > 0 {
		lines = append(lines, "pending: "+strings.Join(s.Pending, ", "))
	}
	if len(s.Away) > 0 {
		lines = append(lines, "down, to follow on their return: "+strings.Join(s.Away, ", "))
	}
	return a.PrintOutcome(s, strings.TrimSpace(s.PEM), strings.Join(lines, a.Lines("\n")))
}
