package dockertest

import (
	"bytes"
	"io"
	"net/http"
	"strings"
	"testing"
)

// Kill, Stop, Pause, Unpause, Remove, Rename and Disconnect do to a container, by name or ID, what somebody may do by hand.

// Kill ends the container's process at once.
func Kill(t testing.TB, host, name string) {
	t.Helper()
	act(t, host, http.MethodPost, "/containers/"+name+"/kill", "")
}

// Stop stops the container.
func Stop(t testing.TB, host, name string) {
	t.Helper()
	act(t, host, http.MethodPost, "/containers/"+name+"/stop?t=1", "")
}

// Pause freezes the container.
func Pause(t testing.TB, host, name string) {
	t.Helper()
	act(t, host, http.MethodPost, "/containers/"+name+"/pause", "")
}

// Remove removes the container, whether it runs or not.
func Remove(t testing.TB, host, name string) {
	t.Helper()
	act(t, host, http.MethodDelete, "/containers/"+name+"?force=1", "")
}

// Rename gives the container another name.
func Rename(t testing.TB, host, name, to string) {
	t.Helper()
	act(t, host, http.MethodPost, "/containers/"+name+"/rename?name="+to, "")
}

// Disconnect takes the container from the engine's usual network.
func Disconnect(t testing.TB, host, name string) {
	t.Helper()
	act(t, host, http.MethodPost, "/networks/bridge/disconnect", `{"Container":"`+name+`","Force":true}`)
}

// RemoveImage removes an image with all its names.
func RemoveImage(t testing.TB, host, id string) {
	t.Helper()
	act(t, host, http.MethodDelete, "/images/"+id+"?force=1", "")
}

// Create makes and starts a container of an image with the labels, and gives its ID; it is removed after the test.
func Create(t testing.TB, host, name, image string, labels map[string]string) string {
	t.Helper()
	body := map[string]any{"Image": image, "Labels": labels, "Cmd": []string{"sleep"}}
	var made struct{ ID string }
	post(t, host, "/containers/create?name="+name, body, &made)
	act(t, host, http.MethodPost, "/containers/"+made.ID+"/start", "")
	t.Cleanup(func() { remove(t, host, "/containers/"+made.ID+"?force=1&v=1") })
	return made.ID
}

func act(t testing.TB, host, method, path, body string) {
	t.Helper()
	res, err := send(host, method, path, "application/json", strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode >= 300 {
		t.Fatalf("%s %s: %s: %s, %v", method, path, res.Status, bytes.TrimSpace(text), err)
	}
}
