package clock

// stepDivisor limits how much a single gap between timestamps counts: at most age/stepDivisor.
const stepDivisor = 4

// CountRecent returns how many trailing timestamps are within age of the last one. The timestamps
// are in recording order and in the same unit as age. To keep clock jumps from aging everything
// out, it ignores backward steps and the largest forward step, and caps every other step at a
// quarter of age.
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
