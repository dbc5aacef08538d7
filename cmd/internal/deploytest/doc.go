// SPDX-License-Identifier: Apache-2.0

// Package deploytest tests the files in deploy/ without a container engine. Run it with
// `./task test-deploy`, as root on Linux.
//
// Helm and Compose render the configuration. Each container that they describe then runs as a
// process with its rendered arguments, environment, user and mounts, in a root directory built from
// the Dockerfile's last stage. Every pod has its own network namespace. Names resolve through a
// hosts file, and no route leads outside.
package deploytest
