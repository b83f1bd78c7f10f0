package clock

// stepShare of an age is the most that one step between two instants counts for it.
const stepShare = 4

// Recent says how many of the last instants are at most so much older than the last one. They are in the order in
// which they were noted, and in the unit of age. A clock may have been set wrong in between. So steps back do not
// count, neither does the longest step forward, and each of the others counts for a quarter of age at most.
// Clocks that jump, even again and again, then do not make everything old at once.
func Recent(instants []int64, age int64) int {
	var passed, longest int64
	for i := len(instants) - 2; i >= 0; i-- {
		step := min(max(0, instants[i+1]-instants[i]), age/stepShare+1)
		passed, longest = passed+step, max(longest, step)
		if passed-longest > age {
			return len(instants) - 1 - i
		}
	}
	return len(instants)
}
