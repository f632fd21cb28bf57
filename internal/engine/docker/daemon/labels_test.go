package daemon

import (
	"testing"

	"kontiki/internal/engine"
)

func TestNamesAndLabelsAreThoseOfOneNode(t *testing.T) {
	t.Parallel()
	e := &Client{Config: engine.Config{ClusterID: "01J0000000ABCDEF", NodeID: "n1"}}
	if got := e.ContainerName(Server("shop")); got != "kontiki-shop-static-n1-abcdef" {
		t.Errorf("name is %s", got)
	}
	own := e.Labels(Server("shop"))
	if !e.Owns(own, "a", Server("shop")) || !e.Owns(own, "a", Server("")) || e.Owns(own, "a", Server("blog")) || e.Owns(nil, "a", Server("")) || e.Owns(own, "a", App("shop", "")) {
		t.Error("ownership is not told by the labels")
	}
	for k := range own {
		other := e.Labels(Server("shop"))
		other[k] = "x"
		if k != LabelProject && e.Owns(other, "a", Server("")) || e.Owns(other, "a", Server("shop")) {
			t.Errorf("owned with another %s", k)
		}
	}
	own[LabelImage] = "a"
	if !e.Owns(own, "a", Server("shop")) || e.Owns(own, "b", Server("shop")) {
		t.Error("ownership is not told by the image")
	}
}

func TestAPlatformHasOneName(t *testing.T) {
	for of, want := range map[[2]string]string{{"linux", "x86_64"}: "linux/amd64", {"linux", "aarch64"}: "linux/arm64", {"linux", "arm"}: "linux/arm", {"unknown", "unknown"}: ""} {
		if got := PlatformOf(of[0], of[1]); got != want {
			t.Errorf("%q is %q, not %s", of, got, want)
		}
	}
}
