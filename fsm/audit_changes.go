package fsm

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"kontiki/internal/base/feature"
)

// maxChanges is the maximum size of Audit.Changes in bytes.
const maxChanges = 400

// changer is a command that can say what it changes. s is the state before the command, which has not been validated yet.
// The result must not contain the value of a variable or a secret. It is replicated state, so its wording may change only
// with a new level.
type changer interface {
	changes(s *State) []string
}

// changesOf returns the value of Audit.Changes for a command that is about to be applied.
func (t *tx) changesOf(b Body) string {
	c, ok := b.(changer)
	if !ok || !t.has(feature.AuditChanges) {
		return ""
	}
	text := strings.Join(slices.DeleteFunc(c.changes(t.state()), func(s string) bool { return s == "" }), "; ")
	if len(text) > maxChanges {
		text = strings.ToValidUTF8(text[:maxChanges], "") + "…"
	}
	return text
}

// transition describes a changed value, or returns "" if the value is the same.
func transition(name, was, now string) string {
	if was == now {
		return ""
	}
	return fmt.Sprintf("%s: %s → %s", name, clip(cmp.Or(was, "unset")), clip(cmp.Or(now, "unset")))
}

// labelled returns the label followed by the names, or "" if there are none.
func labelled(label string, names []string) string {
	if len(names) == 0 {
		return ""
	}
	return label + " " + strings.Join(names, ", ")
}

// missingFrom returns the names that are not in other.
func missingFrom(other, names []string) []string {
	other = slices.Sorted(slices.Values(other)) // sort for binary search: the input is not validated yet and may be huge
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		_, found := slices.BinarySearch(other, name)
		return found
	})
}

func grantsText(grants []Grant) string {
	var out []string
	for _, g := range grants {
		out = append(out, strings.TrimSpace(string(g.Role)+" "+labelled("for", g.Projects)))
	}
	return strings.Join(out, " and ")
}

func (b SettingsPut) changes(s *State) (out []string) {
	texts := func(of Settings) map[string]string {
		of = of.complete()
		of.Alerts = of.Alerts.complete()
		texts, _ := of.Texts() // settings always encode
		return texts
	}
	was, now := texts(s.Settings()), texts(b.Settings)
	names := slices.AppendSeq(slices.Collect(maps.Keys(was)), maps.Keys(now))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		out = append(out, transition(name, was[name], now[name]))
	}
	return out
}

func (b ProjectEnv) changes(s *State) []string {
	return b.changesTo(cmp.Or(s.Project(b.Project), &Project{}).Env)
}

func (b PreviewsEnv) changes(s *State) []string {
	p := cmp.Or(s.Project(b.Project), &Project{})
	return ProjectEnv(b).changesTo(cmp.Or(p.Previews, &Previews{}).Env)
}

func (b ProjectEnv) changesTo(env map[string]Sealed) []string {
	had := slices.Sorted(maps.Keys(env))
	set := slices.Sorted(maps.Keys(b.Set))
	added := missingFrom(had, set)
	// List only the unset names that existed. Any other name in b.Unset may be a secret that was pasted by mistake.
	removed := missingFrom(missingFrom(b.Unset, had), had)
	return []string{labelled("added", added), labelled("updated", missingFrom(added, set)), labelled("removed", removed)}
}

func (b ProjectCreate) changes(*State) []string { return []string{labelled("domains:", b.Domains)} }

func (b ProjectUpdate) changes(s *State) (out []string) {
	if p := s.Project(b.Name); p != nil && b.changesDomains() {
		domains := b.DomainsOf(p)
		out = []string{labelled("added domain", missingFrom(p.Domains, domains)), labelled("removed domain", missingFrom(domains, p.Domains))}
	}
	return append(out, labelled("metadata:", slices.Sorted(maps.Keys(b.Metadata))))
}

func (b ProjectMaintenance) changes(*State) []string {
	if b.Maintenance == nil {
		return []string{"maintenance off"}
	}
	return []string{"maintenance on"}
}

func (b ProjectHook) changes(*State) []string {
	if b.Hook == nil {
		return []string{"webhook removed"}
	}
	return []string{"webhook saved"}
}

func (b PullRequestUpdate) changes(*State) []string {
	if b.Closed {
		return []string{fmt.Sprintf("pull request #%d closed", b.Info.Number)}
	}
	return []string{fmt.Sprintf("pull request #%d at commit %s", b.Info.Number, clip(b.Info.Commit))}
}

func (b PreviewDeploy) changes(*State) []string {
	if b.Approve {
		return []string{fmt.Sprintf("approved commit %s of pull request #%d", clip(b.Commit), b.Number)}
	}
	return []string{fmt.Sprintf("pull request #%d at commit %s", b.Number, clip(b.Commit))}
}

func (b PreviewRemove) changes(*State) []string {
	return []string{fmt.Sprintf("pull request #%d", b.Number)}
}

func (b DeploymentCreate) changes(s *State) []string {
	number := uint64(1)
	if p := s.Project(b.Project); p != nil {
		number = p.NextNumber
	}
	out := []string{strings.TrimSpace(fmt.Sprintf("#%d %s", number, clip(b.Source.Label)))}
	if from := s.Deployment(b.PromotedFrom); from != nil {
		out = append(out, fmt.Sprintf("promoted from #%d of %s", from.Number, from.Project))
	}
	return out
}

func (b DeploymentRollback) changes(s *State) []string {
	if b.Variables {
		return []string{"redeployed with the current variables"}
	}
	to := "to the previous deployment"
	if d := s.Deployment(b.Target); d != nil && d.Project == b.Project {
		to = fmt.Sprintf("to #%d", d.Number)
	}
	if b.KeepVariables {
		to += " with the current variables"
	}
	return []string{to}
}

func (b DeploymentCancel) changes(s *State) []string {
	if d := s.Deployment(b.ID); d != nil {
		return []string{fmt.Sprintf("#%d of %s", d.Number, d.Project)}
	}
	return nil
}

func (b TokenCreate) changes(*State) []string {
	out := []string{grantsText(b.Token.Grants), labelled("limited to", b.Token.Actions)}
	if b.Token.Role == TokenAdmin {
		out[0] = string(Admin)
	}
	if b.Token.ExpiresAt != 0 {
		out = append(out, "expires "+b.Token.ExpiresAt.Std().UTC().Format(time.DateOnly))
	}
	return out
}

func (b TokenRevoke) changes(s *State) []string {
	if tok := get[Token](s, tableTokens, byID, b.ID); tok != nil {
		return []string{"token " + tok.Name}
	}
	return nil
}

func (b UserPut) changes(s *State) (out []string) {
	var had []Grant
	if u := s.User(b.Name); u != nil {
		had = u.Grants
	}
	if len(b.Grants) > 0 {
		out = append(out, transition("roles", grantsText(had), grantsText(b.Grants)))
	}
	if b.Invite != nil {
		out = append(out, "one-time link created")
	}
	return out
}

func (b NodeDrain) changes(*State) []string {
	if b.Undrain {
		return []string{"scheduling resumed"}
	}
	return []string{"drain started"}
}

func (b AlertSilence) changes(*State) []string {
	if b.Until == 0 {
		return []string{"silence ended"}
	}
	return []string{"until " + b.Until.Std().UTC().Format("2006-01-02 15:04 UTC"), b.Reason}
}

func (b CredentialSet) changes(*State) []string {
	return []string{strings.TrimSpace(string(b.Type) + " " + b.Server), labelled("projects:", b.Projects)}
}

func (b CredentialAllow) changes(*State) []string {
	return []string{cmp.Or(labelled("projects:", b.Projects), "all projects")}
}

func (b ChannelSet) changes(*State) []string {
	return []string{string(b.Type), labelled("events:", b.Events)}
}

func (b ClusterLevel) changes(s *State) []string {
	return []string{transition("level", fmt.Sprint(uint64(s.Level())), fmt.Sprint(uint64(b.Level)))}
}
