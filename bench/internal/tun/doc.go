// SPDX-License-Identifier: Apache-2.0

// Package tun creates TUN devices, which pass a program the IP packets that are routed to them.
package tun
