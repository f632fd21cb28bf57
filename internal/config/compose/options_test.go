package compose

import (
	"testing"

	"kontiki/internal/config"
)

func TestProjectFileHasTheSameContainerOptions(t *testing.T) {
	const shared = `working_dir: /app, stop_signal: sigquit, tty: true, stdin_open: true, group_add: [audio], extra_hosts: ["legacy=192.0.2.7"], ` +
		`labels: [team=shop], sysctls: {kernel.shmmax: 1024}, cap_add: [cap_net_admin], cap_drop: [mknod], privileged: true, pid: host, ipc: host, ` +
		`security_opt: ["no-new-privileges:true", "apparmor:strict"], devices: ["/dev/a:/dev/b:r", /dev/dri]`
	service := mustLoad(t, files{"compose.yaml": "services: {web: {image: app, " + shared +
		`, volumes: ["/srv/media:/media:ro"], tmpfs: ["/cache:size=1m"]}}`}, Options{}).get(t, "web")
	project, err := config.ReadProject([]byte("{preset: docker, "+shared+
		`, mounts: ["/srv/media:/media:ro", {type: tmpfs, target: /cache, options: {size: 1m}}]}`), config.Reading{File: "kontiki.yaml"})
	if err != nil {
		t.Fatal(err)
	}
	spec := project.Spec.WithDefaults()
	want := service.Spec.Container.Options()
	want.Worker, want.MayFinish = false, false // a single container has no such settings
	equal(t, "options", spec.Container.Options(), want)
	equal(t, "host rights", spec.HostRights(), service.Spec.HostRights())
}
