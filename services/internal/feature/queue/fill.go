package queue

import "github.com/varve-io/varve/services/internal/base/limit/fill"

// Survey adds the memory of each namespace's queues.
func (s *Service) Survey(to *fill.Survey) { s.memory.Survey(to, fill.QueueMemory) }
