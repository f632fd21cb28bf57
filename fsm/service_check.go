package fsm

import (
	"cmp"
	"path"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"kontiki/errs"
)

const (
	maxRoutes = 64  // per service
	maxInput  = 256 // bytes
)

var serviceName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_.-]{0,62}$`)

// CheckServices validates the services of a project: their names, specs, dependencies and routes.
func CheckServices(services []Service) error {
	if len(services) > MaxServices {
		return invalid("services", "the project has %d services, and the limit is %d", len(services), MaxServices).WithHint("split the services into several projects")
	}
	configs := map[string]ServiceConfig{}
	for _, s := range services {
		if !serviceName.MatchString(s.Name) {
			return invalid("services", "%q is not a valid service name", clip(s.Name)).
				WithHint("use at most 63 letters, digits, dots, dashes and underscores, starting with a letter or digit")
		}
		if _, twice := configs[strings.ToLower(s.Name)]; twice {
			return invalid("services", "service %q is defined twice", s.Name).WithHint("rename one of the services; service names are case-insensitive")
		}
		configs[strings.ToLower(s.Name)] = s.ServiceConfig
	}
	if !slices.ContainsFunc(services, func(s Service) bool { return !s.OneShot }) {
		return invalid("services", "the project has no long-running service").WithHint("add a service that keeps running, such as a web server or a worker")
	}
	routed, replicas := map[Route]string{}, 0
	members := make([]Member, len(services))
	for i, s := range services {
		if err := cmp.Or(s.checkPostgres(services), s.checkSpec(), s.checkDependencies(configs), s.checkRoutes(routed), s.checkPassthrough(services[:i])); err != nil {
			return inService(s.Name, err)
		}
		members[i].ServiceConfig = s.ServiceConfig
		replicas += max(1, int(s.Spec.Replicas))
	}
	if replicas > maxChildren {
		return invalid("replicas", "the services have %d replicas in total, and the limit is %d", replicas, maxChildren).WithHint("reduce the number of replicas")
	}
	if order := StartOrder(members); len(order) < len(members) {
		var blocked []string
		for _, m := range members {
			if !slices.ContainsFunc(order, func(o Member) bool { return o.Name == m.Name }) {
				blocked = with(blocked, m.Name)
			}
		}
		return invalid("depends_on", "dependency cycle: %s can never start", join(blocked)).WithHint("remove one of the depends_on entries that form the cycle")
	}
	return checkServicePorts(services)
}

// inService returns err with the name of the service in its message.
func inService(name string, err error) *errs.Error {
	e := errs.From(err)
	out := errs.New(e.Code, "service %s: %s", name, e.Message).WithField(e.Field)
	out.Hint = e.Hint
	return out
}

func (s Service) checkSpec() error {
	several := s.Spec.Replicas == ReplicasAll || s.Spec.Replicas > 1
	switch {
	case s.Input == "" || len(s.Input) > maxInput:
		return errs.New(errs.BadCommand, "the service's input digest is empty or longer than %d bytes", maxInput)
	case s.Spec.Domains != nil || s.Spec.RollbackWindow != 0 || !reflect.DeepEqual(s.Spec.Edge, Edge{Protocol: s.Spec.Edge.Protocol}):
		return errs.New(errs.BadCommand, "domains, ingress rules and the rollback window must be set on the project, not on a service")
	case s.Spec.Container.Compose != nil && s.Spec.Container.OneShot() != s.OneShot:
		return errs.New(errs.BadCommand, "invalid service: its restart policy conflicts with whether it is marked as one-shot (runs once and exits)")
	case len(s.Spec.Jobs) > 0 && (!s.OneShot || len(s.Spec.Jobs) > 1 || s.Spec.Jobs[0].Name != s.Name):
		return errs.New(errs.BadCommand, "a job must be defined as a one-shot service with the same name as the job")
	case s.ZeroReplicas && s.OneShot:
		return errs.New(errs.BadCommand, "a one-shot service cannot have 0 replicas")
	case several && s.OneShot:
		return invalid("replicas", "a one-shot service cannot have several replicas").WithHint("remove the service's replicas setting")
	case s.Spec.Replicas == ReplicasAll && len(s.Spec.Container.Volumes) > 0:
		return invalid("replicas", "a service with volumes cannot run on every node, because each volume is on one node").
			WithHint("set a number of replicas, or remove its volumes")
	}
	return cmp.Or(s.Spec.Validate(), s.Scheduling.validate())
}

// checkDependencies validates depends_on. all holds the project's services by lower-case name.
func (s Service) checkDependencies(all map[string]ServiceConfig) error {
	if len(s.DependsOn) > MaxServices {
		return invalid("depends_on", "the service has more than %d dependencies", MaxServices)
	}
	for _, dep := range s.DependsOn {
		other := all[strings.ToLower(dep.Service)]
		switch {
		case other.Name != dep.Service || dep.Service == "":
			return invalid("depends_on", "the service depends on undefined service %q", clip(dep.Service)).WithHint("define that service, or enable its profile")
		case dep.Condition != ServiceStarted && dep.Condition != ServiceHealthy && dep.Condition != ServiceCompleted:
			return invalid("depends_on", "unknown condition %q", clip(string(dep.Condition))).WithHint("use %s, %s or %s", ServiceStarted, ServiceHealthy, ServiceCompleted)
		case dep.Condition == ServiceCompleted && !other.OneShot:
			return invalid("depends_on", "the service cannot wait for %s to complete, because that dependency is a long-running service", dep.Service).WithHint("use the condition %s", ServiceHealthy)
		}
	}
	return nil
}

// checkRoutes validates the service's routes and adds them to routed, which maps routes to service names.
func (s Service) checkRoutes(routed map[Route]string) error {
	if len(s.Routes) > maxRoutes {
		return invalid("routes", "too many routes: %d (the limit is %d)", len(s.Routes), maxRoutes)
	}
	for _, r := range s.Routes {
		switch {
		case s.OneShot:
			return invalid("routes", "a one-shot service cannot have a route").WithHint("remove the route")
		case r.Host != "" && CheckProjectDomain(r.Host) != nil:
			return invalid("routes", "%q is not a valid host name", clip(r.Host)).WithHint("use a lower-case name such as api.example.org")
		case r.Path != "" && (r.Path[0] != '/' || r.Path == "/" || path.Clean(r.Path) != r.Path || len(r.Path) > maxPath || !Printable(r.Path)):
			return invalid("routes", "%q is not a valid path prefix", clip(r.Path)).WithHint("use a path such as /api, or omit the path to match all paths")
		case routed[r] != "":
			return invalid("routes", "service %s already has the route %s", routed[r], r).WithHint("give each route its own host or path")
		}
		routed[r] = s.Name
	}
	return nil
}

// StartOrder returns the members, ordered so that each member comes after its dependencies. Members that are in a dependency
// cycle, or depend on a member in a cycle, are omitted.
func StartOrder(members []Member) []Member {
	order := make([]Member, 0, len(members))
	listed := make(map[string]bool, len(members))
	for before := -1; before < len(order); {
		before = len(order)
		for _, m := range members {
			if !listed[m.Name] && !slices.ContainsFunc(m.DependsOn, func(dep Dependency) bool { return !listed[dep.Service] }) {
				order, listed[m.Name] = append(order, m), true
			}
		}
	}
	return order
}
