// SPDX-License-Identifier: Apache-2.0

package cache

import (
	"math"

	"github.com/anishathalye/porcupine"

	"margay.dev/cluster/internal/history"
)

// porcupineSteps bounds porcupine's search for one key. Most keys need a few hundred steps.
const porcupineSteps = 20_000

// over is a state, and whether all completed attempts precede it. If so, the remaining loose
// attempts were not applied.
type over struct {
	keyState

	over bool
}

// porcupine reports whether the attempts have a valid order, using a checker that knows nothing of
// versions and times. It is slow if many unknown outcomes overlap, so the model's steps bound it.
func (m *model) porcupine(attempts []*attempt) bool {
	last := 0
	var ops []porcupine.Operation
	for _, a := range m.inputs(attempts) {
		a.value = a.Value
		end := a.ended
		if a.ended == 0 || a.Outcome == history.Unknown {
			end = math.MaxInt
		}
		last = max(last, a.began, a.ended)
		ops = append(ops, porcupine.Operation{ClientId: a.id, Input: a, Call: int64(a.began), Return: int64(end)})
	}
	ops = append(ops, porcupine.Operation{Input: input{}, Call: int64(last) + 1, Return: int64(last) + 2})
	return porcupine.CheckOperations((&porcupine.NondeterministicModel{
		Init: func() []any { return []any{over{}} },
		Step: func(s, in, _ any) []any {
			was, a := s.(over), in.(input)
			switch {
			case a.attempt == nil:
				return []any{over{was.keyState, true}}
			case was.over && a.loose():
				return []any{was}
			}
			var out []any
			for _, after := range m.step(was.keyState, a) {
				out = append(out, over{after, was.over})
			}
			return out
		},
	}).ToModel(), ops)
}
