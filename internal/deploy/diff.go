package deploy

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/fsm"
)

// Changes compares a pending deployment with the current state of its project. unread lists the kinds of settings
// that are still unknown because the project file has not been read.
func Changes(s *fsm.State, next *fsm.Deployment, unread ...api.ChangeKind) []api.PlanChange {
	project := cmp.Or(s.Project(next.Project), &fsm.Project{})
	live := s.ActiveOf(project)
	before, after := next.Spec, next.Spec
	switch {
	case next.Preview: // a preview replaces nothing
		before.Env = nil
		return slices.Concat(Diff(before, after), previewDatabases(s, next), previewTasks(s, live, next), taskLock(s, next))
	case live == nil || live.OnlyDatabases():
		before.Env, before.Container.Volumes, before.Edge.Access = nil, nil, fsm.Access{}
	default:
		before = live.Spec.WithKeys(after, live.SetBy.Keys(fsm.SetByProcfile)...) // the Procfile is read during the build
		before.Env = live.OwnEnv()
		pending := s.PendingEnv(project, live)
		for name, value := range project.Env {
			// Treat unchanged variables as equal, even though a key rotation changes their encrypted form.
			if !slices.Contains(pending, name) && reflect.DeepEqual(value, after.Env[name]) {
				before.Env[name] = value
			}
		}
		if after.Replicas == fsm.ReplicasAuto && before.Replicas == live.DefaultReplicas() || s.KeepsScale(next) {
			after.Replicas = before.Replicas
		}
	}
	if slices.ContainsFunc(s.Workloads(live), fromComposeFile) { // it has ignored the volumes of its project file; see also ForCompose
		single := next.ServicesKnown() && !hasNamedServices(next)
		before.Container.Volumes = slices.DeleteFunc(slices.Clone(before.Container.Volumes), func(v fsm.Volume) bool {
			return single || !slices.Contains(after.Container.Volumes, v)
		})
	}
	if !project.DefaultSnapshots { // there is no default schedule to turn off
		before.Snapshots.Off = after.Snapshots.Off
	}
	if live != nil && live.IsImage() && s.IsolatesByDefault(next) {
		after.Network.Private = true
	}
	if live.HasAttached() {
		before.Network.Private, after.Network.Private = true, true
	}
	before.Network.Shared = after.Network.Shared // only its effect on Private matters
	before.Domains, after.Domains = project.Domains, s.DomainsAfter(project, next)
	changes := Diff(before, after, unread...)
	for i, c := range changes {
		if c.Kind == api.ChangeDomain && c.Action == api.PlanAdd && s.ReservedHost(c.Name) {
			changes[i].Warning, changes[i].Message = true, c.Message+": users will not be able to sign in to the dashboard at this host"
		}
	}
	changes = slices.Concat(changes, taskLock(s, next), unfinishedDatabases(s, project), revertedByPush(project, live, next), overriddenVariables(project, live, next))
	if next.ServicesKnown() {
		changes = append(changes, OmittedByHook(s, live, next.Spec, s.VolumeUses(next))...)
	}
	if live == nil {
		return changes
	}
	if single := s.Workload(live, ""); single != nil && single.Spec.SharesVolume(after) && containers(before.Replicas) != containers(after.Replicas) {
		changes = append(changes, api.PlanChange{Action: api.PlanUpdate, Kind: api.ChangeVolume, Warning: true, Message: separateVolumes})
		if after.Failover.Enabled() && containers(after.Replicas) != 1 {
			changes = append(changes, api.PlanChange{Action: api.PlanUpdate, Kind: api.ChangeVolume, Warning: true, Message: replicasEndFailover})
		}
	}
	var replaced []string
	if hasNamedServices(next) {
		replaced = s.ReplacedServices(next)
	}
	changes = slices.Concat(changes, serviceChanges(s, live, next, replaced), replacedFolders(s, next, replaced), deletedVolumes(s, next), earlierOperations(s, live, next), staleURLs(s, next))
	if next.ServicesKnown() {
		changes = append(changes, ServiceVolumes(s, live, s.VolumeUses(next), nil)...)
	} else if next.Status != fsm.StatusRunning { // the builder compares the services that it has read
		changes = WithServices(s, changes, live, rebuiltServices(s, live, s.Deployment(next.Rebuilds)))
		if next.Reverts != "" { // a preview's volumes are not those that it gets when it is promoted
			changes = append(changes, ServiceVolumes(s, live, s.VolumeUses(s.Deployment(next.Reverts)), nil)...)
		}
	}
	changes = append(changes, lostProtection(project, live.Spec, next.Spec, unread...)...)
	reused := s.Deployment(cmp.Or(next.RollbackOf, next.Rebuilds))
	changes = append(changes, republished(s, live, reused)...)
	for running := range s.NumberedIn(fsm.StatusRunning) {
		if reused != nil && running.Project == next.Project && running.ID != next.ID && !running.Preview {
			changes = append(changes, api.PlanChange{Action: api.PlanUpdate, Kind: api.ChangeSetting, Warning: true,
				Message: fmt.Sprintf("revert deployment #%d, which is still in progress. When it finishes, it is replaced by a redeployment of #%d, which lacks its changes, including those to access rules", running.Number, reused.Number)})
		}
	}
	if next.Reverts != "" {
		changes = append(changes, api.PlanChange{Action: api.PlanUpdate, Kind: api.ChangeSetting,
			Message: "declare the earlier services again with the current variables, without running migrations"})
	}
	// A rollback, or a preview that is older than the live deployment, can restore a password or network that was revoked.
	older := next.Reverts != "" || next.RollbackOf != ""
	if s.Promotes(next) {
		older = reused.Number < live.Number
	}
	for i, c := range changes {
		if c.Kind == api.ChangeAccess && older && before.Edge.Access.Restricted() {
			changes[i].Warning = true
		}
	}
	return changes
}

// containers resolves ReplicasAuto for a container.
func containers(n fsm.Replicas) fsm.Replicas {
	if n == fsm.ReplicasAuto {
		return 1
	}
	return n
}

// Warnings returns the messages of the changes that are warnings.
func Warnings(changes []api.PlanChange) (messages []string) {
	for _, c := range changes {
		if c.Warning {
			messages = append(messages, c.Message)
		}
	}
	return messages
}

// Diff lists the differences between two specs. Their Domains must be the project's domains before and after the change.
// Removing a volume, a domain, a variable or an access rule is a warning. Messages name variables, users and settings but
// never show their values.
func Diff(before, after fsm.Spec, unread ...api.ChangeKind) []api.PlanChange {
	d := diff{unread: unread}
	d.volumes(before.Container.NamedVolumes(), after.Container.NamedVolumes())
	d.names(api.ChangeDomain, "domain", before.Domains, after.Domains)
	compare(&d, api.ChangeVariable, "variable", "update variable", withoutFiles(before.Env), withoutFiles(after.Env))
	for _, key := range slices.Sorted(maps.Keys(after.Env)) {
		if name, found := fsm.CutCommandVariable(key); found && before.Env[key].Key != "" && !reflect.DeepEqual(before.Env[key], after.Env[key]) {
			d.add(api.PlanUpdate, api.ChangeVariable, key, "update the value of ${%s} in commands", name)
		}
	}
	d.access(before.Edge.Access, after.Edge.Access)
	custom := after.ChangedKeys(fsm.DefaultSpec())
	for _, key := range before.ChangedKeys(after) {
		switch {
		case key == "volumes" || key == "domains" || strings.HasPrefix(key, "access.") || strings.HasPrefix(key, "default_limits."):
		case key == "jobs":
			compare(&d, api.ChangeSetting, "job", "update job", jobsByName(before), jobsByName(after))
		case slices.Contains(custom, key):
			d.add(api.PlanUpdate, api.ChangeSetting, key, "change %s", key)
		default:
			d.add(api.PlanRemove, api.ChangeSetting, key, "reset %s to its default", key)
		}
	}
	return d.changes
}

func jobsByName(spec fsm.Spec) map[string]fsm.JobSpec {
	jobs := map[string]fsm.JobSpec{}
	for _, j := range spec.Jobs {
		jobs[j.Name] = j
	}
	return jobs
}

// withoutFiles removes the variables that hold a Compose application's env files and secret files.
func withoutFiles(env map[string]fsm.Sealed) map[string]fsm.Sealed {
	env = maps.Clone(env)
	maps.DeleteFunc(env, func(name string, _ fsm.Sealed) bool { return strings.HasPrefix(name, fsm.PrivateVariable("")) })
	return env
}

// Public is the change that removes all access rules.
var Public = api.PlanChange{Action: api.PlanRemove, Kind: api.ChangeAccess, Warning: true, Message: "remove all access restrictions: the project will be public"}

type diff struct {
	unread  []api.ChangeKind
	changes []api.PlanChange
}

func (d *diff) add(action api.PlanAction, kind api.ChangeKind, name, format string, args ...any) {
	c := api.PlanChange{Action: action, Kind: kind, Name: name, Message: fmt.Sprintf(format, args...),
		Warning: action == api.PlanRemove && kind != api.ChangeSetting}
	if action == api.PlanRemove && slices.Contains(d.unread, kind) {
		c.Message += " (unless kontiki.yaml sets it)"
	}
	d.changes = append(d.changes, c)
}

func (d *diff) names(kind api.ChangeKind, noun string, before, after []string) {
	for _, name := range after {
		if !slices.Contains(before, name) {
			d.add(api.PlanAdd, kind, name, "add %s %s", noun, name)
		}
	}
	for _, name := range before {
		if !slices.Contains(after, name) {
			d.add(api.PlanRemove, kind, name, "remove %s %s", noun, name)
		}
	}
}

func compare[T any](d *diff, kind api.ChangeKind, noun, update string, before, after map[string]T) {
	names := slices.Sorted(maps.Keys(after))
	d.names(kind, noun, slices.Sorted(maps.Keys(before)), names)
	for _, name := range names {
		if old, ok := before[name]; ok && !reflect.DeepEqual(old, after[name]) {
			d.add(api.PlanUpdate, kind, name, "%s %s", update, name)
		}
	}
}

func (d *diff) volumes(before, after []fsm.Volume) {
	find := func(all []fsm.Volume, name string) int {
		return slices.IndexFunc(all, func(v fsm.Volume) bool { return v.Name == name })
	}
	for _, v := range after {
		switch mode := map[bool]string{true: ", read-only"}[v.ReadOnly]; {
		case find(before, v.Name) < 0:
			d.add(api.PlanAdd, api.ChangeVolume, v.Name, "mount volume %s at %s%s", v.Name, v.Path, mode)
		case !slices.Contains(before, v):
			d.add(api.PlanUpdate, api.ChangeVolume, v.Name, "remount volume %s at %s%s", v.Name, v.Path, mode)
		}
	}
	for _, v := range before {
		instead := ""
		if i := slices.IndexFunc(after, func(o fsm.Volume) bool { return o.Path == v.Path }); i >= 0 {
			instead = fmt.Sprintf(", and is not copied to volume %s, which starts empty if it is new", after[i].Name)
		}
		if find(after, v.Name) < 0 {
			d.add(api.PlanRemove, api.ChangeVolume, v.Name, "unmount volume %s from %s: its data stays on the node%s", v.Name, v.Path, instead)
		}
	}
}

func (d *diff) access(before, after fsm.Access) {
	if before.Restricted() && !after.Restricted() {
		d.add(Public.Action, Public.Kind, "", "%s", Public.Message)
		return
	}
	compare(d, api.ChangeAccess, "access for user", "change the password of user", before.Users, after.Users)
	d.names(api.ChangeAccess, "access from", before.Networks, after.Networks)
}

// LeftData returns a warning for each VOLUME path of the live image whose data is not carried over to the new
// deployment.
func LeftData(paths []string) (changes []api.PlanChange) {
	for _, path := range paths {
		changes = append(changes, api.PlanChange{Action: api.PlanRemove, Kind: api.ChangeVolume, Name: path, Warning: true,
			Message: "unmount the image volume at " + path + ": its data stays on the node"})
	}
	return changes
}

// overriddenVariables returns a warning if next is the first deployment after a restore from the trash, and has its own values for restored variables.
func overriddenVariables(p *fsm.Project, live, next *fsm.Deployment) []api.PlanChange {
	names := slices.DeleteFunc(p.RestoredVariables(live), func(name string) bool {
		return next.SetBy[fsm.EnvKey(name)] == fsm.SetByFile || reflect.DeepEqual(p.Env[name], next.Spec.Env[name])
	})
	if len(names) == 0 {
		return nil
	}
	hint := "unless the deployment has the same ones, it is refused until you run kontiki env apply " + p.Name
	if next.RollbackOf != "" {
		hint = "to use them, roll back with --keep-variables"
	}
	return []api.PlanChange{{Action: api.PlanRemove, Kind: api.ChangeVariable, Warning: true,
		Message: "ignore the values of " + strings.Join(names, ", ") + " that were restored from the trash, although the data may need them; " + hint}}
}
