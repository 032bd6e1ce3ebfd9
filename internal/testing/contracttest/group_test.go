package contracttest

func groupTable() table {
	return table{
		functions: accountFunctions,
		prepare:   prepareAccounts,
		reset:     resetAccounts,
		keeps:     `grep -vE '^(ann|crew|team):' /etc/group /etc/gshadow /etc/passwd`,
		rows:      groupRows(),
	}
}

func groupRows() []row {
	return []row{
		{
			name:    "a new group",
			call:    `group.add crew gid=4321`,
			says:    `"gid":4321`,
			witness: `prints crew:x:4321: getent group crew`,
		},
		{
			name:    "a system group",
			call:    `group.add crew system=true`,
			witness: `test "$(field group crew 3)" -lt 1000`,
		},
		{
			name:    "a shared gid",
			call:    `group.add crew gid=26 shared=true`,
			witness: `prints 26 field group crew 3`,
		},
		{
			name: "a taken gid",
			call: `group.add crew gid=26`,
			want: refused,
			says: "gid 26 already belongs to group tape",
		},
		{
			name: "another gid",
			call: `group.add ann gid=0`,
			want: refused,
			says: "already exists with gid 2000",
		},
		{
			name:    "the gid of a primary group",
			call:    `group.modify ann gid=4321`,
			witness: `prints 4321 id -g ann; prints ann id -gn ann`,
		},
		{
			name:    "a new name",
			given:   `groupadd -g 4321 -U ann crew`,
			call:    `group.modify crew new_name=team`,
			want:    action,
			witness: `prints team:x:4321:ann getent group team; not getent group crew`,
		},
		{
			name:    "a shared gid",
			given:   `groupadd crew`,
			call:    `group.modify crew gid=26 shared=true`,
			witness: `prints 26 field group crew 3`,
		},
		{
			name: "a taken gid",
			call: `group.modify ann gid=26`,
			want: refused,
			says: "gid 26 already belongs to group tape",
		},
		{
			name: "a taken name",
			call: `group.modify ann new_name=tape`,
			want: refused,
			says: "already exists",
		},
		{
			name:    "a group with members",
			given:   `groupadd -U ann crew`,
			call:    `group.remove crew`,
			witness: `not getent group crew; not getent gshadow crew`,
		},
		{
			name: "a group of a directory service",
			call: `group.remove office`,
			want: refused,
			says: "directory service",
		},
		{
			name: "a primary group",
			call: `group.remove ann`,
			want: refused,
			says: "primary group of user ann",
		},
		{
			name:    "other members stay",
			given:   `groupadd -U bin crew`,
			call:    `group.join crew users=ann,daemon,ann`,
			says:    `"users":["ann","daemon"]`,
			witness: `prints bin,ann,daemon field group crew 4; prints 'ann crew' su ann -c groups`,
		},
		{
			name:    "a group that gshadow lacks",
			given:   `echo crew:x:4321: >>/etc/group`,
			call:    `group.join crew ann`,
			witness: `prints 'ann crew' id -Gn ann`,
		},
		{
			name:    "a user of a directory service",
			given:   `groupadd crew`,
			call:    `group.join crew dora`,
			witness: `prints 'dora crew' id -Gn dora`,
		},
		{
			name:  "one user is missing",
			given: `groupadd crew`,
			call:  `group.join crew users=ann,bob`,
			want:  refused,
			says:  "not found on this machine",
		},
		{
			name: "a missing group",
			call: `group.join crew ann`,
			want: refused,
			says: "not found in /etc/group",
		},
		{
			name:    "other members stay",
			given:   `groupadd crew; gpasswd -M bin,ann crew`,
			call:    `group.leave crew users=ann,bob`,
			says:    `"users":["ann"]`,
			witness: `prints ann id -Gn ann; prints bin field group crew 4`,
		},
		{
			name:    "a deleted user who is listed twice",
			given:   `echo crew:x:4321:bob,bob >>/etc/group`,
			call:    `group.leave crew bob`,
			witness: `prints '' field group crew 4`,
		},
		{
			name:    "a member only in gshadow",
			given:   `groupadd crew; sed -i '/^crew:/s/$/ann/' /etc/gshadow`,
			call:    `group.leave crew ann`,
			witness: `not su ann -c 'sg crew true'`,
		},
		{
			name:    "a member after a space",
			given:   `groupadd crew; gpasswd -M bin,ann crew; sed -i 's/,ann/, ann/' /etc/group`,
			call:    `group.leave crew ann`,
			want:    failed,
			says:    "run grpck",
			witness: `prints 'ann crew' id -Gn ann`,
		},
		{
			name:    "the primary group of a user of a directory service",
			given:   `groupadd -g 4321 crew; sed -i s/5000:5000/5000:4321/ $DIRECTORY/passwd`,
			call:    `group.leave crew dora`,
			want:    refused,
			says:    "primary group of dora",
			witness: `prints crew id -Gn dora`,
		},
		{
			name:  "the primary group",
			given: `usermod -g disk ann`,
			call:  `group.leave disk ann`,
			want:  refused,
			says:  "primary group of ann",
			guard: true,
		},
	}
}
