package oidc

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
)

// claims are the claims of an ID token or a UserInfo response.
type claims map[string]json.RawMessage

// identify reads the username and the groups from the ID token's claims. It calls userInfo only if one of them is missing.
func identify(config fsm.SSOProvider, subject string, token claims, userInfo func() (claims, error)) (Identity, error) {
	id, withGroups := Identity{Subject: subject, Name: token.username(config.UsernameClaim)}, token
	if token.find(config.GroupsClaim) == nil && token.overage(config.GroupsClaim) {
		return Identity{}, errs.New(errs.Forbidden, "the provider omitted your groups because you are a member of too many").
			WithHint("ask an administrator to send only the groups that are assigned to the application, or to use app roles")
	}
	if missing := token.find(config.GroupsClaim) == nil; missing || id.Name == "" {
		info, err := userInfo()
		if err != nil {
			return Identity{}, err
		}
		if missing {
			withGroups = info
		}
		if id.Name == "" {
			id.Name = info.username(config.UsernameClaim)
		}
	}
	// At many providers, users can enter any address.
	if config.GroupsClaim == "email" && strings.Trim(string(withGroups["email_verified"]), `"`) != "true" {
		return Identity{}, errs.New(errs.Forbidden, "the provider has not verified your email address").
			WithHint("verify it with the provider; if the provider never verifies addresses, as authentik by default, ask an administrator to map groups instead, or to make it send email_verified")
	}
	id.Groups = slices.Compact(slices.Sorted(slices.Values(groupsIn(withGroups.find(config.GroupsClaim), 0))))
	return id, nil
}

// find returns a claim, or nil if it is missing or null. If no claim has the exact name, the name is read as a path with dots.
func (c claims) find(name string) json.RawMessage {
	if value, ok := c[name]; ok {
		if string(value) == "null" {
			return nil
		}
		return value
	}
	outer, rest, nested := strings.Cut(name, ".")
	var inner claims
	if !nested || json.Unmarshal(c[outer], &inner) != nil {
		return nil
	}
	return inner.find(rest)
}

// text returns a claim's value if it is a string, and otherwise "".
func (c claims) text(name string) (value string) {
	_ = json.Unmarshal(c.find(name), &value)
	return value
}

func (c claims) username(claim string) string {
	if claim != "" {
		return c.text(claim)
	}
	for _, claim := range []string{"preferred_username", "email", "upn"} {
		if name := c.text(claim); name != "" {
			return name
		}
	}
	return ""
}

// overage reports whether the token refers to the groups instead of listing them, as Microsoft Entra ID does above 200 groups.
func (c claims) overage(claim string) bool {
	var distributed claims
	_ = json.Unmarshal(c["_claim_names"], &distributed)
	return distributed[claim] != nil || claim == "groups" && string(c["hasgroups"]) == "true"
}

// groupsIn returns the group names in a claim: a string, a number, an array of those, or the keys of an object. Arrays may be
// nested once. A string is never split or parsed, because users may be able to choose the name of a group.
func groupsIn(value json.RawMessage, depth int) (groups []string) {
	var (
		name   string
		number json.Number
		list   []json.RawMessage
		object claims
	)
	switch {
	case json.Unmarshal(value, &name) == nil:
		if name != "" {
			return []string{name}
		}
	case json.Unmarshal(value, &number) == nil:
		return []string{number.String()}
	case depth < 2 && json.Unmarshal(value, &list) == nil:
		for _, item := range list {
			groups = append(groups, groupsIn(item, depth+1)...)
		}
	case depth == 0 && json.Unmarshal(value, &object) == nil:
		return slices.Collect(maps.Keys(object))
	}
	return groups
}
