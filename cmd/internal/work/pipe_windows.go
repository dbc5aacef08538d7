// SPDX-License-Identifier: Apache-2.0

package work

import "io"

// hasNoReader returns false, because Windows cannot poll a pipe.
func hasNoReader(io.Writer) bool { return false }
