// SPDX-License-Identifier: Apache-2.0

package host

import (
	"reflect"
	"slices"
	"testing"
)

// fieldsOfType returns the fields of this package's structs that are reachable from root and refer to
// one of the given types. It does not look into the [Cluster], which lists every replica.
func fieldsOfType(root reflect.Type, types ...reflect.Type) (found []string) {
	seen := map[reflect.Type]bool{reflect.TypeFor[Cluster](): true}
	var walk func(field string, t reflect.Type)
	walk = func(field string, t reflect.Type) {
		switch t.Kind() {
		case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Chan, reflect.Map:
			walk(field, t.Elem())
		case reflect.Struct:
			if field != "" && slices.Contains(types, t) {
				found = append(found, field)
				return
			}
			if seen[t] || t.PkgPath() != root.PkgPath() && t.PkgPath() != "sync/atomic" {
				return
			}
			seen[t] = true
			for f := range t.Fields() {
				walk(t.Name()+"."+f.Name, f.Type)
			}
		default:
		}
	}
	walk("", root)
	slices.Sort(found)
	return found
}

// Calls run one way: from the host to a replica, to its shard, and to the shard's parts.
func TestNoPartHoldsTheWhole(t *testing.T) {
	host, replica, shard := reflect.TypeFor[Host](), reflect.TypeFor[Replica](), reflect.TypeFor[Shard]()
	// This part is reached through an interface, which the search cannot follow.
	hidden := []reflect.Type{reflect.TypeFor[repairedLog]()}
	for _, root := range append(hidden, shard) {
		if found := fieldsOfType(root, host, replica, shard); found != nil {
			t.Errorf("%v hold the whole; give a part of %s only what it uses", found, root.Name())
		}
	}
	// A replica owns the shard that it leads, and reports it to the host.
	want := []string{"Replica.leader", "replicaStatus.serving"}
	if found := fieldsOfType(replica, host, replica, shard); !slices.Equal(found, want) {
		t.Errorf("%v hold the whole, want only %v; give a part of a replica only what it uses", found, want)
	}
}

// The host calls the cluster, which can only wake the host's loop.
func TestClusterDoesNotHoldTheHost(t *testing.T) {
	for f := range reflect.TypeFor[Cluster]().Fields() {
		if f.Type == reflect.TypeFor[*Host]() {
			t.Errorf("Cluster.%s holds the host", f.Name)
		}
	}
	if found := fieldsOfType(reflect.TypeFor[brokerResources](), reflect.TypeFor[Host]()); found != nil {
		t.Errorf("%v hold the host", found)
	}
}
