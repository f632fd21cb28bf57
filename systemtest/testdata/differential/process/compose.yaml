# Each service's label "observe" is a script whose output must be the same under Docker Compose and Kontiki.
x-idle: &idle {image: kontiki-systemtest/busybox, init: true, command: sleep 9999}
services:
  environment:
    <<: *idle
    env_file: app.env
    environment:
      FROM_BOTH: service
      FROM_IMAGE:
      EMPTY: ""
      INTERPOLATED: ${GREETING}-${MISSING:-default}-$$HOME
    labels:
      observe: env | grep -Ev '^(HOSTNAME|KONTIKI_PUBLIC_URL|KONTIKI_PUBLIC_HOST)=' | sort
  identity:
    <<: *idle
    hostname: broker.example.test
    user: "1000:2000"
    group_add: ["3000"]
    working_dir: /tmp
    extra_hosts: ["legacy:192.0.2.7"]
    labels:
      observe: id; pwd; hostname; uname -n; echo $$HOSTNAME; od -c /etc/hostname; grep legacy /etc/hosts
  limits:
    <<: *idle
    read_only: true
    tmpfs: [/scratch]
    shm_size: 32m
    ulimits: {nofile: {soft: 512, hard: 1024}}
    sysctls: {net.core.somaxconn: "777"}
    cap_drop: [NET_RAW, MKNOD]
    security_opt: [no-new-privileges]
    labels:
      observe: >-
        touch /file || echo read-only; touch /scratch/file && echo writable; df -k /dev/shm; grep 'open files' /proc/1/limits; umask;
        cat /proc/sys/net/core/somaxconn; grep -E 'CapEff|NoNewPrivs' /proc/self/status
  files:
    <<: *idle
    volumes: ["./conf:/conf:ro", "data:/data"]
    secrets: [token]
    labels:
      observe: cat /conf/site.conf /run/secrets/token; touch /conf/file || echo read-only; stat -c '%u %g %a' /data
volumes:
  data:
secrets:
  token: {file: token.txt}
