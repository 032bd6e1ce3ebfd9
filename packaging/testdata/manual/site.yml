- hosts: os_debian
  gather_facts: false
  tasks:
    - raw: hostname
