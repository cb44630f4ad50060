package replica

// FenceToken returns the fence that applies to the next append. The token is empty if there is none.
func (r *Replica) FenceToken() (token string, strict bool) { return r.d.tail.token, r.d.tail.strict }
