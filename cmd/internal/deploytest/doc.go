// SPDX-License-Identifier: Apache-2.0

// Package deploytest tests the files in deploy/ in two ways, both on Linux.
//
// `./task test-deploy` is quick, and needs root but no container engine. Helm and Compose render the
// configuration. Each container that they describe then runs as a process with its rendered
// arguments, environment, user and mounts, in a root directory built from the Dockerfile's last
// stage. Every pod has its own network namespace. Names resolve through a hosts file, and no route
// leads outside.
//
// `./task test-containers` builds the image, and runs it under real engines. It uses the machine's
// Docker engine, if there is one. Otherwise it starts dockerd in private namespaces, with stand-ins
// for the public images, and keeps them and the build cache in bin/containers. The chart runs in a
// Kubernetes cluster of one node, which always has private namespaces.
package deploytest
