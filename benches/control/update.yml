# The stages of `hearsay update --archive` for Ansible. It does less: it syncs nothing to disk, keeps no records, does
# not check the old version, and would roll back only the host that fails.
- name: Prepare
  hosts: all
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Copy the archive
      ansible.builtin.copy:
        src: "{{ archive }}"
        dest: "{{ release }}/"
    - name: Unpack it
      ansible.builtin.shell:
        cmd: tar -xzf {{ archive | basename | quote }} && rm {{ archive | basename | quote }} && mkdir -p ../root
        chdir: "{{ release }}"

- name: Install
  hosts: all
  gather_facts: false
  any_errors_fatal: true
  serial: [1, "{{ parallel }}"]
  environment: "{{ hook_variables }}"
  tasks:
    - block:
        - name: Switch and install
          ansible.builtin.shell:
            cmd: ln -sfn "$PWD" "$HEARSAY_ROOT/current" && ./install_update.sh
            chdir: "{{ release }}"
        - name: Wait for health
          ansible.builtin.command:
            cmd: ./health_check.sh
            chdir: "{{ release }}"
          register: health
          until: health.rc == 0
          retries: 60
          delay: 1
      rescue:
        - name: Roll back
          ansible.builtin.shell:
            cmd: ln -sfn "$HEARSAY_PREVIOUS" "$HEARSAY_ROOT/current"; ./rollback.sh; exit 1
            chdir: "{{ release }}"

- name: Verify
  hosts: all
  gather_facts: false
  environment: "{{ hook_variables }}"
  tasks:
    - name: Check health again
      ansible.builtin.command:
        cmd: ./health_check.sh
        chdir: "{{ release }}"
