# The meaning of examples/configuration for Ansible. `folder` is a copy of it, and `secrets` has its secret.
- name: All hosts
  hosts: all
  tasks:
    - ansible.builtin.apt:
        name: curl
    - ansible.builtin.copy:
        dest: /etc/motd
        content: "Hearsay manages this host. `hearsay drift` reports edits by hand.\n"

- name: Web servers
  hosts: web
  vars:
    page_seconds: 60
  tasks:
    - ansible.builtin.apt:
        name: nginx
    - ansible.builtin.template:
        src: "{{ folder }}/templates/shop.conf.j2"
        dest: /etc/nginx/conf.d/shop.conf
      notify: nginx
    - ansible.builtin.file:
        path: /etc/nginx/sites-enabled/default
        state: absent
      notify: nginx
    - ansible.builtin.file:
        path: /var/www/shop
        state: directory
    - ansible.builtin.template:
        src: "{{ folder }}/templates/index.html.j2"
        dest: /var/www/shop/index.html
    - ansible.builtin.copy:
        src: "{{ folder }}/files/robots.txt"
        dest: /var/www/shop/robots.txt
    - ansible.builtin.systemd_service:
        name: nginx
        state: started
        enabled: true
  handlers:
    - ansible.builtin.command: nginx -t
      listen: nginx
    - ansible.builtin.systemd_service:
        name: nginx
        state: reloaded
      listen: nginx

- name: Caches
  hosts: cache
  tasks:
    - ansible.builtin.apt:
        name: memcached
    - ansible.builtin.template:
        src: "{{ folder }}/templates/memcached.conf.j2"
        dest: /etc/memcached.conf
      notify: memcached
    - ansible.builtin.systemd_service:
        name: memcached
        state: started
        enabled: true
  handlers:
    - ansible.builtin.systemd_service:
        name: memcached
        state: restarted
      listen: memcached

- name: Balancers
  hosts: balancer
  tasks:
    - ansible.builtin.apt:
        name: haproxy
    - ansible.builtin.template:
        src: "{{ folder }}/templates/haproxy.cfg.j2"
        dest: /etc/haproxy/haproxy.cfg
        mode: "0640"
        owner: root
        group: haproxy
        validate: haproxy -c -f %s
      notify: haproxy
    - ansible.builtin.systemd_service:
        name: haproxy
        state: started
        enabled: true
  handlers:
    - ansible.builtin.systemd_service:
        name: haproxy
        state: reloaded
      listen: haproxy
