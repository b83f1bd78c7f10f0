package clock

// stepDivisor caps the contribution of a single gap between timestamps at age/stepDivisor.
const stepDivisor = 4

// CountRecent returns the number of trailing timestamps that are within age of the last one. The
// timestamps must be in recording order and in the same unit as age. To prevent a clock jump from
// making all of them look old, it ignores backward steps and the largest forward step, and caps
// each remaining step at age/4.
func CountRecent(timestamps []int64, age int64) int {
	var passed, longest int64
	for i := len(timestamps) - 2; i >= 0; i-- {
		step := min(max(0, timestamps[i+1]-timestamps[i]), age/stepDivisor+1)
		passed, longest = passed+step, max(longest, step)
		if passed-longest > age {
			return len(timestamps) - 1 - i
		}
	}
	return len(timestamps)
}
