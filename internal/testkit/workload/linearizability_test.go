package workload

import (
	"math"
	"testing"

	"github.com/anishathalye/porcupine"
)

// The model accepts a linearizable history and rejects a stale read.
func TestRegisterModelRejectsStaleReads(t *testing.T) {
	set := porcupine.Operation{Input: command{"SET", "k", 5}, Output: result{}, Call: 1, Return: 2}
	lost := porcupine.Operation{Input: command{"INCR", "k", 0}, Output: result{unknown: true}, Call: 3, Return: math.MaxInt64}
	read := func(value int64) porcupine.Operation {
		return porcupine.Operation{Input: command{"GET", "k", 0}, Output: result{value: value}, Call: 10, Return: 11}
	}
	for value, want := range map[int64]bool{5: true, 6: true, 0: false, 7: false} {
		if got := porcupine.CheckOperations(register, []porcupine.Operation{set, lost, read(value)}); got != want {
			t.Errorf("read of %d: linearizable = %v, want %v", value, got, want)
		}
	}
}
