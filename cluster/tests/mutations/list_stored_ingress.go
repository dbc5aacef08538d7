// SPDX-License-Identifier: Apache-2.0

package main

// storedIngressRules are the rules of the search for keys that were stored outside their home shard.
func storedIngressRules() []mutation {
	return []mutation{
		{
			name: "stored-survey-overlook-misplaced-keys",
			why:  "A read by key would return an old value, or none.",
			file: "broker/ingress/stored_survey.go",
			old:  "strays, err := s.HoldsKafkaStrays(ctx, homeIn(info))",
			new:  "strays, err := false, error(nil)",

			caught: by("broker/ingress", "TestSurveyFindsKeysThatWereMisplacedWithoutAScatter"),
		},
	}
}
