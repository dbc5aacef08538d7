// SPDX-License-Identifier: Apache-2.0

package brokerapi

// GroupFiltersPath permanently enables the filters of consumer groups, if every process can store them.
// Both bodies are empty. Earlier releases respond with 404.
const GroupFiltersPath = Prefix + "group-filters"
