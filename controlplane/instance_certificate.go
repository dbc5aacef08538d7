// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"encoding/json"
	"net/http"

	"margay.dev/controlplane/identity"
	"margay.dev/wire/control"
)

func (in *instance) certificateCheck() control.StatusCheck {
	return identity.ExpiryCheck(in.cert.Expires(), in.cfg.Wall())
}

// readyz also fails if the certificate has expired, so that a load balancer picks another instance.
func (in *instance) readyz(w http.ResponseWriter, r *http.Request) {
	c := in.certificateCheck()
	if c.OK {
		in.front.readyz(w, r)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusServiceUnavailable)
	_ = json.NewEncoder(w).Encode(map[string]any{"ready": false, "checks": []control.StatusCheck{c}}) // the prober has disconnected
}
