package access

// MayDeliver reports whether a user may create consumers of a stream, and publish to the subject that
// one delivers to. denied are subjects that it must not deliver.
func (x *Index) MayDeliver(name, stream, subject string) (may bool, denied []string) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	r := x.readsOf(Users, name)
	if max(r.level[stream], r.level[AnyStream]) < levelRead {
		return false, nil
	}
	u := x.users[name]
	return userPermissions(u.User, x.roles[u.Role].permissions, x.memberships(name)).MayPublish(subject), r.deny
}

// ConsumedBy lists the streams of which the users of the effects may create consumers. It leaves out
// administrators, and may name a stream several times.
func (x *Index) ConsumedBy(effects []Effect) (streams []string) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	roles := map[string]bool{}
	addUser := func(name string) {
		if u, ok := x.users[name]; ok {
			roles[u.Role] = true
		}
	}
	for _, e := range effects {
		roles[e.Role] = true
		addUser(e.User)
		for name := range x.members[e.Room] {
			addUser(name)
		}
	}
	for name := range roles {
		for stream, level := range x.readsOf(Roles, name).level {
			if level == levelRead && stream != AnyStream {
				streams = append(streams, stream)
			}
		}
	}
	return streams
}
