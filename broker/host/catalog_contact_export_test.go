// SPDX-License-Identifier: Apache-2.0

package host

// SetCatalogCurrent replaces [ClusterConfig.CatalogCurrent].
func (c *Cluster) SetCatalogCurrent(f func() bool) { c.cfg.CatalogCurrent = f }
