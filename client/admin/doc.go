// SPDX-License-Identifier: Apache-2.0

// Package admin manages streams, caches and queues through the control plane's REST API. To publish
// and read records, use package [margay.dev/client].
//
// Create a [Client] with [Named], [FromContext] or [New]. Applications usually call
// [Client.EnsureStream], [Client.EnsureCache] or [Client.EnsureQueue] at start. These create the log
// if it is missing, retry transient failures, and never change an existing log.
//
// # Types
//
// Most types are aliases of the REST API's documents, so go doc shows their fields in package
// [margay.dev/wire/control]. For example, [Node] is control.NodeDocument:
//
//	go doc margay.dev/wire/control.NodeDocument
//
// # Names
//
// A name has the form "name", "namespace/name" or "tenant/namespace/name". Omitted parts come from
// the [Config]. Streams, caches and queues share the names of a namespace.
//
// # Errors
//
// Compare errors with [errors.Is] against the codes of package [margay.dev/wire/code], such as
// code.NotFound. If a change fails with class code.ClassUnknown, it may have been applied.
//
// # Clusters
//
// If the configuration lists several control-plane instances, the client fails over between them.
// [Client.Status], [Client.Nodes], [Client.Shards] and [Client.Events] describe the cluster.
package admin
