# Each service's label "observe" is a script whose output must be the same under Docker Compose and Kontiki.
x-idle: &idle {image: kontiki-systemtest/busybox, init: true, command: sleep 9999}
services:
  broker:
    <<: *idle
    hostname: queue
    networks: {default: {aliases: [mq]}}
    command: sh -c 'httpd -h /etc -p $$(address broker):9092 && httpd -h /etc -p $$(address queue):9093 && exec sleep 9999'
    healthcheck: {test: wget -qO- http://broker:9092/hostname, interval: 1s}
    labels:
      observe: for name in broker queue mq; do [ $$(address $$name) = $$(hostname -i) ] && echo $$name is my address; done
  peer:
    <<: *idle
    scale: 3
    labels:
      observe: nslookup -type=a peer. 127.0.0.11 | grep -c '^Name:'
  server:
    <<: *idle
    command: nc -ll -p 7000 -e sh -c 'read n; cat >/dev/null; sleep $$n; echo after $$n'
  client:
    <<: *idle
    depends_on: {broker: {condition: service_healthy}}
    labels:
      observe: >-
        for to in broker:9092 queue:9093 mq:9092; do wget -qO- http://$$to/hostname; done;
        nslookup -type=a hidden. 127.0.0.11 | grep -c '^Name:'; echo 1 | nc server 7000
  hidden:
    <<: *idle
    networks: [back]
networks:
  back: {internal: true}
