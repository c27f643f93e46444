use serde_json::{Value, json};

use super::*;

fn steps(all: &[Value]) -> Result<Steps, String> {
    let create = json!({"table": "users", "action": "create", "key": ["id"], "after": [field("id", "u32"), field("mail", "text")]});
    let changes = [create].into_iter().chain(all.iter().cloned());
    let all = changes
        .enumerate()
        .map(|(at, it)| json!({"name": format!("{at}_s{at}"), "tables": [it]}));
    Steps::new(
        all.collect::<Value>().to_string().as_bytes(),
        "{}",
        &Schema::default(),
    )
}

fn field(name: &str, ty: &str) -> Value {
    json!({"name": name, "type": ty})
}

fn rename(to: &str, ty: &str) -> Value {
    json!({"table": "users", "rename": {"mail": to}, "before": [field("mail", "text")], "after": [field(to, ty)]})
}

#[test]
fn a_wrong_step_is_refused_with_its_name_and_the_way_out() {
    for (changes, reason) in [
        (
            vec![rename("email", "text"), rename("address", "text")],
            "the step 2_s2 changes users.mail, which is not like that then. If it comes from another branch",
        ),
        (
            vec![rename("email", "u32")],
            "mail changes its type, which needs `convert`",
        ),
        (
            vec![json!({"table": "users", "rename": {"mial": "email"}})],
            "to rename mial",
        ),
        (
            vec![json!({"table": "user"})],
            "the table user, which does not exist",
        ),
        (
            vec![json!({"table": "users", "convert": true})],
            "it needs a function `up`",
        ),
        (
            vec![json!({"table": "users", "renmae": {}})],
            "unknown field `renmae`",
        ),
        (
            vec![json!({"table": "users", "key": ["name"]})],
            "`key` must name",
        ),
        (
            vec![json!({"table": "users", "seed": [{"id": 1}]})],
            "seed row 1: `mail` is missing",
        ),
        (
            vec![json!({"table": "users", "seed": [{"id": 1, "mail": ""}, {"id": 1, "mail": ""}]})],
            "seed row 2: an earlier one has its key",
        ),
        (
            vec![json!({"table": "users", "after": [{"name": "x", "type": {"ref": "X"}}]})],
            "the step 1_s1",
        ),
    ] {
        let refusal = steps(&changes).unwrap_err();
        assert!(refusal.contains(reason), "{refusal}");
    }
}

#[test]
fn a_cluster_must_have_run_the_first_steps_of_a_version() {
    let steps = steps(&[json!({"table": "users"}), json!({"table": "users"})]).unwrap();
    assert_eq!(steps.standing(&[]), Standing::Pending(0));
    assert_eq!(
        steps.standing(&["0_s0", "1_s1", "2_s2"]),
        Standing::Pending(3)
    );
    assert_eq!(
        steps.standing(&["0_s0", "1_s1", "2_s2", "3_x"]),
        Standing::Ahead(vec!["3_x".into()])
    );
    for (ran, name, way) in [
        (["0_s0", "2_s2"], "1_s1", "rename its files"),
        (["0_s0", "1_x"], "1_x", "merge the branch"),
    ] {
        let found = steps.standing(&ran);
        assert!(
            matches!(&found, Standing::Diverged { step, advice, .. } if step == name && advice.contains(way)),
            "{found:?}"
        );
    }
}

#[test]
fn the_order_of_a_map_makes_no_difference_for_the_way_back() {
    let (schema, field) = (
        Schema::default(),
        json!({"name": "stock", "type": {"map": ["u8", "u8"]}}),
    );
    let fields: Vec<crate::Field> = vec![serde_json::from_value(field).unwrap()];
    let comparable = |entries: [[u8; 2]; 2]| {
        let mut row = crate::value::tag("stock").to_vec();
        let write = |out: &mut Vec<u8>| {
            entries.concat().iter().try_for_each(|it| {
                crate::value::push_child(out, |out| {
                    out.push(*it);
                    Ok(())
                })
            })
        };
        crate::value::push_child(&mut row, write).unwrap();
        schema.comparable(&fields, &row)
    };
    assert_eq!(comparable([[1, 5], [2, 6]]), comparable([[2, 6], [1, 5]]));
    assert_ne!(comparable([[1, 5], [2, 6]]), comparable([[2, 5], [1, 6]]));
}
