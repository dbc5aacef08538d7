// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"strings"
	"testing"

	"margay.dev/wire/control"
)

func TestPathsAndPrefixGrantsTakeRealTopicNames(t *testing.T) {
	simulate(t, testPathsAndPrefixGrantsTakeRealTopicNames)
}

func testPathsAndPrefixGrantsTakeRealTopicNames(t *testing.T) {
	f := start(t, Config{})
	f.operator().want(201, "POST /streams", `{"name":"Payments.EU","kafka_name":"Payments.EU"}`, "Content-Type", jsonType)
	stored := "/streams/" + control.StoredName("Payments.EU") + "/records"
	f.key("real", "publish:default/Payments.*").want(200, "POST /streams/Payments.EU/records", "paid")
	f.key("simplified", "publish:default/payments.*").want(403, "POST "+stored, "forged")
	if body := f.want(200, "GET "+stored+"?from=earliest", "").body; !strings.Contains(body, "paid") || strings.Contains(body, "forged") {
		t.Error(body)
	}
}
