# HAProxy and keepalived, for compose.yaml here. keepalived needs root, and HAProxy changes its user.
ARG HAPROXY_IMAGE=haproxy:lts
FROM $HAPROXY_IMAGE

USER root
RUN apt-get update && apt-get install -y --no-install-recommends keepalived && apt-get clean
CMD ["sh", "-c", "keepalived --vrrp --dont-fork --log-console --config-id $PROXY & exec haproxy -db -f /etc/haproxy.cfg"]
