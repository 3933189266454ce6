# HAProxy already serves something else.
# round: refused
# nodes: lb-1
# says: bind *:8088
# shellcheck shell=bash

prepare() {
    mkdir -p /etc/haproxy
    cat >/etc/haproxy/haproxy.cfg <<'C'
defaults
  mode http
  timeout connect 5s
  timeout client 50s
  timeout server 50s
frontend web
  bind *:8088
  default_backend web
backend web
  server w 10.77.0.1:8080
C
}

remedy() {
    mv /etc/haproxy/haproxy.cfg /root
}
