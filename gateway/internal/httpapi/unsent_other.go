// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package httpapi

import "net"

func limitUnsent(net.Conn) {}
