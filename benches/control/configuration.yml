# The folder of configuration.sh for Ansible. It does less: it syncs nothing to disk, has no canary, does not check the
# units after the reload, and cannot roll back.
- name: Configure
  hosts: all
  gather_facts: false
  tasks:
    - name: Packages
      ansible.builtin.apt:
        name: "{{ packages }}"
    - name: Files
      ansible.builtin.template:
        src: "{{ folder }}/{{ item }}.j2"
        dest: /etc/ansible/{{ item }}.conf
      loop: "{{ range(1, files + 1) | list }}"
      notify: Reload
    - name: Units
      ansible.builtin.systemd_service:
        name: ansible@{{ item }}
        state: started
        enabled: true
      loop: "{{ range(1, units + 1) | list }}"
  handlers:
    - name: Reload
      ansible.builtin.systemd_service:
        name: ansible@1
        state: reloaded
