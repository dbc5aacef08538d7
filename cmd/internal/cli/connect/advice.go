// SPDX-License-Identifier: Apache-2.0

package connect

import (
	"errors"
	"fmt"
	"net"
	"strings"

	"margay.dev/cmd/internal/exit"
	"margay.dev/wire/code"
)

const orAnother = ", or choose another with --context or --address"

// Reached adds a remedy to a failure to connect to the control plane at urls. A response that
// something is unavailable is not such a failure.
func Reached(err error, urls string) error {
	if !errors.Is(err, code.Unavailable) {
		return err
	}
	if _, local := errors.AsType[net.Error](err); local {
		return exit.NoAnswerWithAdvice(err, urls, controlPlaneAdvice(urls))
	}
	if _, advised := errors.AsType[*exit.Error](err); advised {
		return err
	}
	return &exit.Error{Err: err, Do: "try again; if it lasts, see `margay status` and the servers' logs"}
}

// controlPlaneAdvice returns the remedy for a control plane that does not respond. It names `margay serve` only
// for one URL on this machine. For any other, that would start an empty node.
func controlPlaneAdvice(urls string) string {
	if !strings.Contains(urls, ",") && !IsRemoteURL(urls) {
		return "check that a node (`margay serve`) or `margay controlplane` is running there" + orAnother
	}
	return "check that the control plane is running (a joined node, or `margay controlplane`) and can be reached from here" + orAnother
}

// NoShard returns the error for a shard number that a stream does not have.
func NoShard(shard uint32, shards int) error {
	return &exit.Error{
		Err: fmt.Errorf("the stream has no shard %d, only 0 to %d", shard, shards-1), Code: exit.NotThere,
		Do: "`margay stream info` lists the shards",
	}
}
