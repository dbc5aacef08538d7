// SPDX-License-Identifier: Apache-2.0

package store

import "margay.dev/wire/control"

// RealName implements token.Names from the state as last loaded. It knows only logs whose names have
// a hash. It takes no lock, so unlike other methods it may be called from a callback of the store.
func (s *Store) RealName(log string) (string, bool) {
	if names := s.realNames.Load(); names != nil {
		if name, ok := names.Load(log); ok {
			return name.(string), true
		}
	}
	return "", false
}

func (st *State) addRealName(l *control.Log) {
	if control.MayBeStoredName(l.Name) {
		st.realNames.Store(l.FullName(), control.RealName(l.FullName(), l.KafkaName))
	}
}
