package slab

import "math/bits"

const (
	alignment = 8
	// stepBits sets the number of size classes per doubling to 16, so that rounding a size up
	// wastes about 3% on average.
	stepBits = 4
)

// classSizes lists the slot sizes in ascending order. classOf maps (size-1)/alignment to the index
// of the smallest class that fits size.
var classSizes, classOf = makeClasses()

func makeClasses() (sizes []uint16, of [MaxSize / alignment]uint8) {
	largest := 0
	for i := range of {
		if size := max((i+1)*alignment, minSize); size > largest {
			step := max(1<<(bits.Len(uint(size-1))-1-stepBits), alignment)
			slots := slabSize / ((size + step - 1) / step * step)
			largest = slabSize / slots / alignment * alignment // use the space left over in the slab
			sizes = append(sizes, uint16(largest))
		}
		of[i] = uint8(len(sizes) - 1)
	}
	return sizes, of
}
