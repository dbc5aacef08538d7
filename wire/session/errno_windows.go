// SPDX-License-Identifier: Apache-2.0

package session

import "golang.org/x/sys/windows"

const errConnRefused = windows.WSAECONNREFUSED

// networkErrors are the system's errors for a connection that was refused or lost. Package syscall
// also defines ECONNRESET and the like on Windows, but sockets never return those.
var networkErrors = []error{
	errConnRefused, windows.WSAECONNRESET, windows.WSAECONNABORTED, windows.WSAESHUTDOWN,
	windows.WSAETIMEDOUT, windows.WSAEHOSTUNREACH, windows.WSAENETUNREACH, windows.WSAENETDOWN,
	windows.WSAEHOSTDOWN, windows.WSAENETRESET, windows.ERROR_NETNAME_DELETED,
}
