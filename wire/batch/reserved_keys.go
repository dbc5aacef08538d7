// SPDX-License-Identifier: Apache-2.0

package batch

// ProcessorPrefix begins the reserved keys, in which a processor keeps its own records in its state cache.
const ProcessorPrefix = "margay-processor/"

// IsReserved reports whether a key begins with [ProcessorPrefix].
func IsReserved[K string | []byte](key K) bool {
	return len(key) >= len(ProcessorPrefix) && string(key[:len(ProcessorPrefix)]) == ProcessorPrefix
}

// Hides reports whether a list, a count, a watch or a cache's group omits a key that its selector matches. selector is
// the text of a key, a prefix or a pattern, and empty for all keys. It gets reserved keys only if it is reserved itself.
func Hides[K string | []byte](selector string, key K) bool {
	return IsReserved(key) && !IsReserved(selector)
}
