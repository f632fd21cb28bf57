package ingress

import (
	"net/http"
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestRequestsAreRoutedToServices(t *testing.T) {
	w := newWorld(t, "n1", "n2")
	w.apply(fsm.ClusterLevel{Level: fsm.Level8})
	w.apply(fsm.NodeUpdate{ID: "n1", APIAddr: "n1:1", IngressAddr: "n1:2", Engine: fsm.EngineDocker})
	spec := fsm.DefaultSpec()
	spec.Domains = []string{"admin.shop.example", "shop.example"}
	spec.Edge.Headers = []fsm.HeaderRule{{Path: "/*", Set: map[string]string{"X-Shop": "yes"}}}
	id := w.fsm.DeployServices(t, "shop", "n1", spec, fsmtest.Service("web", "1", fsm.Route{}), fsmtest.Service("api", "1", fsm.Route{Path: "/api"}),
		fsmtest.Service("admin", "1", fsm.Route{Host: "admin.shop.example"}), fsmtest.Service("db", "1"))
	w.fsm.DeployServices(t, "hooks", "n1", fsm.DefaultSpec(), fsmtest.Service("api", "1", fsm.Route{Path: "/api"}))
	nodes, s := w.nodes("n1", "n2"), w.fsm.State()
	for _, child := range s.Workloads(s.Deployment(id)) {
		nodes["n1"].site.add(child.ID)
	}
	const base = ".kontiki.localhost"
	dbHost := strings.ToLower(fsm.ChildID(id, "db")) + "--shop" + base
	for url, want := range map[string]string{
		"shop.example/":                    "web",
		"shop.example/api":                 "api",
		"shop.example/api/users":           "api",
		"shop.example/apiary":              "web",
		"shop.example/api/../internal":     "",
		"shop.example/api/%2e%2e/internal": "",
		"shop.example/internal/../api/x":   "",
		"shop.example/./api":               "",
		"shop.example/%2Fapi":              "",
		"shop.example/api//x/../y":         "api",
		"shop.example/fetch/http://a/b":    "web",
		"admin.shop.example/api":           "admin",
		"shop" + base + "/api/":            "api",
		"d1--shop" + base + "/":            "web",
		"hooks" + base + "/":               "",
		dbHost + "/":                       "",
	} {
		host, path, _ := strings.Cut(url, "/")
		for name, n := range nodes {
			res := n.get(t, host, func(r *http.Request) { r.URL.Opaque = "/" + path })
			switch {
			case want == "" && res.StatusCode != http.StatusNotFound:
				t.Errorf("%s on %s returned %s, want 404", url, name, res.Status)
			case want != "" && (res.Header.Get(HeaderRelease) != fsm.ChildID(id, want) || res.Header.Get("X-Shop") != "yes"):
				t.Errorf("%s on %s returned %s with %v, want service %s with the project's rules", url, name, res.Status, res.Header, want)
			}
		}
	}
	n1 := nodes["n1"]
	if err := n1.Prober(n1.users.Listener.Addr().String()).Probe(t.Context(), s.Deployment(fsm.ChildID(id, "db"))); err != nil {
		t.Errorf("the node's own health check does not reach a private service: %v", err)
	}
}

func TestReplicasOnOneNodeShareLoadAndFailOver(t *testing.T) {
	w := newWorld(t, "n1", "n2")
	w.apply(fsm.ClusterLevel{Level: fsm.Level8})
	w.apply(fsm.NodeUpdate{ID: "n1", APIAddr: "n1:1", IngressAddr: "n1:2", Engine: fsm.EngineDocker})
	web := fsmtest.Service("web", "1", fsm.Route{})
	web.Spec.Replicas = 3
	id := w.fsm.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), web)
	nodes, children := w.nodes("n1", "n2"), w.fsm.State().Deployment(id).Member("web").Children()
	nodes["n1"].site.add(children[1]) // the first replica has no container
	nodes["n1"].site.add(children[2])
	for name, n := range nodes {
		served := map[string]int{}
		for range 12 {
			served[n.get(t, "shop.kontiki.localhost").Header.Get(HeaderRelease)]++
		}
		if served[children[1]] == 0 || served[children[2]] == 0 || served[children[1]]+served[children[2]] != 12 {
			t.Errorf("through %s, the replicas %v served %v", name, children, served)
		}
	}
}

func TestReplicasOfASingleContainerOnOneNodeShareLoad(t *testing.T) {
	w := newWorld(t, "n1")
	w.apply(fsm.ClusterLevel{Level: fsm.LevelNewest})
	w.apply(fsm.NodeUpdate{ID: "n1", APIAddr: "n1:1", IngressAddr: "n1:2", Engine: fsm.EngineDocker})
	id, spec, image := fsm.NewID(), fsm.DefaultSpec(), "sha256:"+strings.Repeat("a", 64)
	spec.Replicas = 2
	w.fsm.Must(t, fsm.DeploymentCreate{ID: id, Project: "shop", Create: true, Spec: spec, Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "registry.example.org/app:1"}}},
		fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}, PlaceLater: true},
		fsm.StepReport{Deployment: id, Phase: fsm.PhasePullingSource, Attempt: 1, Node: "n1", Artifact: &fsm.Artifact{Kind: fsm.ArtifactImage, Image: &fsm.ImageRef{ID: image}}},
		fsm.DeploymentPlace{ID: id, Workloads: map[string]fsm.Assignment{id: {Nodes: []string{"n1", "n1"}, Reason: "the only node"}}})
	w.fsm.FinishServices(t, id)
	n, replicas, served := w.nodes("n1")["n1"], w.fsm.State().Deployment(id).Member("").Children(), map[string]int{}
	for _, replica := range replicas {
		n.site.add(replica)
	}
	for range 12 {
		served[n.get(t, "shop.kontiki.localhost").Header.Get(HeaderRelease)]++
	}
	if served[replicas[0]] == 0 || served[replicas[1]] == 0 || len(served) != 2 {
		t.Errorf("the replicas %v served %v", replicas, served)
	}

	w.fsm.DeployImage(t, "shop", "n1", fsm.DefaultSpec())
	for r := range w.fsm.State().PendingRepairs("n1") {
		w.apply(fsm.RepairReport{ID: r.ID, Node: "n1", Attempt: r.Attempt})
	}
	s := w.fsm.State()
	if r, ok := Resolve(s, "d1--shop.kontiki.localhost"); !ok || r.Private || !r.OnDemand || r.Deployment != replicas[0] || s.CheckOnDemand(s.Deployment(r.Deployment)) != nil {
		t.Errorf("once replaced, the deployment has the route %+v", r)
	}
}

func TestRedirectsApplyWhereNoServiceHasARoute(t *testing.T) {
	w := newWorld(t, "n1")
	w.apply(fsm.ClusterLevel{Level: fsm.Level8})
	w.apply(fsm.NodeUpdate{ID: "n1", APIAddr: "n1:1", IngressAddr: "n1:2", Engine: fsm.EngineDocker})
	spec := fsm.DefaultSpec()
	spec.Domains = []string{"shop.example", "www.shop.example"}
	spec.Edge.Redirects = []fsm.Redirect{{From: "www.shop.example", To: "https://shop.example"}, {From: "/", To: "/app"}}
	id := w.fsm.DeployServices(t, "shop", "n1", spec, fsmtest.Service("web", "1", fsm.Route{Host: "shop.example", Path: "/app"}), fsmtest.Service("db", "1"))
	n := w.nodes("n1")["n1"]
	n.users.Client().CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	for url, want := range map[string]int{"www.shop.example/": 308, "shop.example/": 308, "shop.example/other": 404, strings.ToLower(fsm.ChildID(id, "db")) + "--shop.kontiki.localhost/": 404} {
		host, path, _ := strings.Cut(url, "/")
		if res := n.get(t, host, func(r *http.Request) { r.URL.Opaque = "/" + path }); res.StatusCode != want {
			t.Errorf("%s returned %s, want %d", url, res.Status, want)
		}
	}
}
