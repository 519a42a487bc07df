# Debian 13 with settings from the CIS benchmarks. BASE is the image of a bare host.
ARG BASE
FROM ${BASE} AS hardened

RUN set -eu; \
    export DEBIAN_FRONTEND=noninteractive; \
    mv /etc/apt/sources.list.d/lab.list /root; \
    echo 'deb http://deb.debian.org/debian trixie main' >/etc/apt/sources.list; \
    apt-get -q update; \
    apt-get -q dist-upgrade -y --no-install-recommends -o Dpkg::Options::=--force-confold; \
    apt-get -q install -y --no-install-recommends ufw tcsh; \
    # Without socat, a host needs forwarding to reach HAProxy's socket.
    apt-get -q purge -y --autoremove socat; \
    rm -r /usr/local/share/lab/apt; mkdir -p /usr/local/share/lab/apt/partial; \
    apt-get -q install -y --no-install-recommends --download-only \
        -o Dir::Cache::archives=/usr/local/share/lab/apt -o Binary::apt::APT::Keep-Downloaded-Packages=true \
        -o APT::Keep-Downloaded-Packages=true haproxy keepalived socat; \
    /usr/local/lib/lab/index-packages /usr/local/share/lab/apt; \
    rm -rf /var/lib/apt/lists/* /var/cache/apt/*.bin /var/cache/apt/archives/*.deb /etc/apt/sources.list /etc/ssh/ssh_host_*; \
    mv /root/lab.list /etc/apt/sources.list.d

COPY rootfs/ /

RUN set -eu; \
    chmod 0440 /etc/sudoers.d/hardened; \
    useradd --create-home --shell /bin/tcsh csh; \
    for file in /etc/bash.bashrc /etc/csh.cshrc; do \
        sed -i '1i umask 027; echo Authorized use only.; sh -c "echo All activity is logged. >\&2"' $file; \
    done; \
    # A build has no access to the packet filter, so this only saves the rule.
    printf '%s\n' '### tuple ### allow tcp 22 0.0.0.0/0 any 0.0.0.0/0 in' \
        '-A ufw-user-input -p tcp --dport 22 -j ACCEPT' >/root/ssh.rule; \
    sed -i '/^### RULES ###/r /root/ssh.rule' /etc/ufw/user.rules; rm /root/ssh.rule; \
    sed -i 's/^ENABLED=.*/ENABLED=yes/; s/^LOGLEVEL=.*/LOGLEVEL=off/' /etc/ufw/ufw.conf; \
    sed -i 's/^IPV6=.*/IPV6=no/' /etc/default/ufw; \
    systemctl enable ufw.service

CMD ["/bin/sh", "/usr/local/lib/lab/init-hardened"]
