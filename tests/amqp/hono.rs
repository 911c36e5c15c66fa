//! Hono's adapter for devices, and its addresses for applications.

use super::setup::*;
use crate::devices::setup::Device;

fn to(address: &str) -> Vec<u8> {
    message("21.5", &[(TO, Field::String(address)), (SUBJECT, Field::String("stop"))], &[("status", Field::Int(200))])
}

#[tokio::test]
async fn a_device_sends_and_answers_and_an_application_learns_of_the_delivery() -> Result {
    let broker = start();
    cli(&broker, "tenant add acme").success();
    let ([pump, _], port) =
        (["acme pump", "acme valve"].map(|names| Device::add(&broker, names)), broker.port("device-amqp"));
    assert_fails(log_in(port, &pump.user, "wrong").await?.sender("").await, "login is refused");
    let (mut device, mut telemetry) =
        (log_in(port, &pump.user, &pump.password).await?, listen(&broker, "telemetry/acme", 9).await);
    device.send_all("", [to("telemetry"), to("e")]).await?;
    let reading = telemetry.receive().await?;
    assert_eq!(
        [reading.section(code::DATA), reading.get("device_id"), reading.get("orig_adapter")],
        [Value::Binary(b"21.5"), Value::String("pump"), Value::String("hono-amqp")]
    );
    assert!(matches!(reading.property(9), Value::Timestamp(_)));
    assert_fails(device.send(0, &to("telemetry/acme/valve")).await, "unauthorized");
    assert_fails(device.send(0, &to("orders")).await, "hono:bad-request");
    for address in ["orders", "", "command/acme/valve", "telemetry/acme"] {
        assert!(device.receiver(address, 0).await.is_err(), "{address}");
    }

    let (mut app, mut events, mut other) = (
        listen(&broker, "command_response/acme/app-1", 9).await,
        listen(&broker, "event/acme", 9).await,
        listen(&broker, "command_response/acme/app", 0).await,
    );
    let commands = app.sender("command/acme").await?;
    assert_fails(app.send(commands, &to("command/acme/pump")).await, "released");
    assert_fails(app.send(commands, &to("command/other/pump")).await, "hono:bad-request");
    app.send(commands, &with_ttl(3_600_000, &to("command/acme/valve"))).await?;
    device.receiver("command", 9).await?;
    assert_eq!(
        (events.receive().await?.body(), events.receive().await?.get("ttd")),
        ("21.5".to_owned(), Value::Signed(-1))
    );
    let texts = [(TO, "command/acme/pump"), (SUBJECT, "stop"), (REPLY_TO, "command_response/acme/app-1")]
        .map(|(place, text)| (place, Field::String(text)));
    let command = message("now", &[&texts[..], &[(CORRELATION_ID, Field::ULong(7))]].concat(), &[]);
    let (sent, got) = tokio::join!(app.send(commands, &command), answer(&mut device, ACCEPTED));
    assert_eq!((sent, got.property(SUBJECT), &*got.body()), (Ok(()), Value::String("stop"), "now"));
    device.send(0, &to(got.property(REPLY_TO).text().unwrap())).await?;
    let response = app.receive().await?;
    assert_eq!([response.property(CORRELATION_ID), response.get("status")], [Value::Unsigned(7), Value::Signed(200)]);
    assert!(other.drain(0, 9).await?.is_empty());

    cli(&broker, "device delete acme pump").success();
    assert_fails(device.receive().await, "unauthorized");
    assert_eq!(events.receive().await?.get("ttd"), Value::Signed(0));
    Ok(())
}
