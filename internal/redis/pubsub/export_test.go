package pubsub

// Cost returns the memory used by all subscribers, in bytes.
func (h *Hub) Cost() int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.total
}

// Pending returns the queue's size in messages and in bytes.
func (s *Subscriber) Pending() (messages int, bytes int64) {
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	return len(s.queue), s.bytes
}
