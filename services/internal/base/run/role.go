package run

import "errors"

// chooseRole applies --catalog-auto-role. It keeps the settings of a member or those of another
// broker, so that the rest of the server sees only one kind.
func (c *Catalog) chooseRole(broker string) error {
	if !c.AutoRole {
		return nil
	}
	if len(c.Members) == 0 || len(c.Endpoints) == 0 {
		return errors.New("--catalog-auto-role needs both --catalog-peers and --catalog-endpoints")
	}
	if _, member := c.Members[broker]; member {
		c.Endpoints = nil
	} else {
		c.Members, c.Listen, c.Peer, c.Join = nil, "", "", false
	}
	c.AutoRole = false
	return nil
}
