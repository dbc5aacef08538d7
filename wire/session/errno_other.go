// SPDX-License-Identifier: Apache-2.0

//go:build !windows

package session

import "syscall"

const errConnRefused = syscall.ECONNREFUSED

// networkErrors are the system's errors for a connection that was refused or lost.
var networkErrors = []error{
	errConnRefused, syscall.ECONNRESET, syscall.ECONNABORTED, syscall.EPIPE, syscall.ETIMEDOUT,
	syscall.EHOSTUNREACH, syscall.ENETUNREACH, syscall.ENETDOWN, syscall.EHOSTDOWN,
}
