package etcdkv

// Stats describes the catalog member that runs in this process.
type Stats struct {
	HasLeader bool  // the member knows a leader
	IsLeader  bool  // the member is the leader
	Bytes     int64 // the size of its data file
	UsedBytes int64 // the part of the file that is in use, which the quota limits
	Quota     int64 // when UsedBytes reaches it, no new keys are accepted
	Voters    int   // the members that vote, whether they run or not
}

// Stats describes the embedded member without asking other members. It returns false if
// the store is only a client of members in other processes.
func (s *Store) Stats() (Stats, bool) {
	if s.server == nil {
		return Stats{}, false
	}
	leader, backend := s.server.Leader(), s.server.Backend()
	voters := 0
	for _, m := range s.server.Cluster().Members() {
		if !m.IsLearner {
			voters++
		}
	}
	return Stats{
		HasLeader: leader != 0, IsLeader: leader == s.server.MemberID(),
		Bytes: backend.Size(), UsedBytes: backend.SizeInUse(), Quota: s.opt.Quota, Voters: voters,
	}, true
}
