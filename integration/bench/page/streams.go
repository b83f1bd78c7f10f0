package page

// StreamWorkload returns the name of a workload on a stream with the given number of entries.
func StreamWorkload(commands string, entries int) string {
	return commands + ", " + count(entries) + " entries"
}

// streams formats the stream results like those of the throughput and memory sections.
func (r Results) streams(o output, run Run) {
	like, theirs := Results{Throughput: r.Streams, Memory: r.StreamMemory}, output{map[string]string{}, map[string]chart{}}
	like.throughput(theirs, run)
	like.memory(theirs, run)
	for _, name := range []string{"throughput", "cpu", "memory"} {
		o.tables["streams-"+name] = theirs.tables[name]
	}
}
