package docker

import (
	"regexp"
	"slices"
	"strings"
	"time"

	control "github.com/moby/buildkit/api/services/control"
)

// span is when a step of a build ran, by the engine's clock, and what it was.
type span struct {
	From    time.Time `json:"from"`
	To      time.Time `json:"to,omitzero"`
	Name    string    `json:"name"`              // such as "[2/5] RUN make"
	Command string    `json:"command,omitempty"` // of RUN, as BuildKit runs it; "" when another frontend worked it out
	Failed  bool      `json:"failed,omitempty"`
	Cached  bool      `json:"cached,omitempty"` // it was done before
}

var copyStep = regexp.MustCompile(`^\[[^\]]+\] (COPY|ADD|WORKDIR)\b`)

// makes reports whether what the step leaves in BuildKit's cache has such a description.
func (s span) makes(description string) bool {
	if _, command, found := strings.Cut(description, " from exec "); found {
		// Newer BuildKits name the cache of a mount too.
		return s.Command != "" && (command == s.Command || strings.HasPrefix(command, s.Command+" with id "))
	}
	for _, before := range []string{"pulled from ", "http url ", "git snapshot for "} {
		if address, found := strings.CutPrefix(description, before); found {
			return address != "" && strings.Contains(s.Name, address)
		}
	}
	switch description {
	case "local source for dockerfile":
		return strings.HasPrefix(s.Name, "[internal] load build definition")
	case "local source for context":
		return strings.HasPrefix(s.Name, "[internal] load build context") || strings.HasPrefix(s.Name, "[internal] load .dockerignore")
	case "fileop target", s.Name:
		return !s.Failed && copyStep.MatchString(s.Name)
	}
	return false
}

// made gives the IDs of what a build's steps have left in the cache. That something came while they ran proves nothing: others build
// as well. It must be described as one of them describes it, and there must be just as much of it as they have made.
func made(steps []span, there []*control.UsageRecord) map[string]bool {
	alike := map[string][]*control.UsageRecord{} // by description
	for _, r := range there {
		alike[r.Description] = append(alike[r.Description], r)
	}
	ours := map[string]bool{}
	for description, records := range alike {
		makers := slices.DeleteFunc(slices.Clone(steps), func(s span) bool { return !s.makes(description) })
		slices.SortFunc(makers, func(a, b span) int { return a.From.Compare(b.From) })
		for len(makers) > 0 {
			n, all := 1, makers[0]
			for ; n < len(makers) && !makers[n].From.After(all.To); n++ { // side by side
				if makers[n].To.After(all.To) {
					all.To = makers[n].To
				}
			}
			found := slices.DeleteFunc(slices.Clone(records), func(r *control.UsageRecord) bool { return !all.has(r.CreatedAt.AsTime()) })
			if len(found) == n || strings.HasPrefix(description, "pulled from ") { // an image has many layers
				for _, r := range found {
					ours[r.ID] = true
				}
			}
			makers = makers[n:]
		}
	}
	return ours
}

func (s span) has(at time.Time) bool { return !at.Before(s.From) && !at.After(s.To) }
