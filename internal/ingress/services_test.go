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
		"shop.example/api/../internal":     "web",
		"shop.example/api/%2e%2e/internal": "web",
		"shop.example/internal/../api/x":   "web",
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
