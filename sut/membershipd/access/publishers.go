package access

// MayDeliver reports whether the named user may have a push consumer on stream that delivers to subject. The user must
// be allowed to create consumers on the stream, and to publish to the subject. The denied result lists the subjects
// that the user may not read, and that the consumer therefore must not deliver.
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

// ConsumedBy lists the streams on which the users affected by effects may create consumers. It omits the access that
// administrators have to all streams, and may list a stream more than once.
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
